//===- OneSample.h - Shards of a single sample ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_ONESAMPLE_H
#define PARTITA_DIALECTS_NN_IR_ONESAMPLE_H

#include "llvm/ADT/StringRef.h"

namespace partita::nn {

/// Marks a reshape whose first dimension holds the one sample of a micro-batch.
/// Reshapes are otherwise not split along a leading dimension of size 1, but
/// this sample must stay with the rank that has it.
inline constexpr llvm::StringLiteral kOneSampleAttr = "nn.one_sample";

/// On the launch of an attention's gradient, the dimensions along which samples
/// or heads share the bias. A shard with one of them cannot tell by its shapes.
inline constexpr llvm::StringLiteral kSharedBiasAttr = "nn.shared_bias";

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_ONESAMPLE_H
