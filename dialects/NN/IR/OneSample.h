//===- OneSample.h - Reshapes of a single sample ----------------*- C++ -*-===//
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

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_ONESAMPLE_H
