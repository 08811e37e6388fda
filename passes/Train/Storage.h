//===- Storage.h - How frozen weights are stored ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The marks that partita-choose-storage leaves for partita-compress-weights.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_STORAGE_H
#define PARTITA_PASSES_TRAIN_STORAGE_H

#include "llvm/ADT/StringRef.h"

namespace partita {

/// The element type that a weight, or its scales, will be stored in.
inline constexpr llvm::StringLiteral kStorageAttr = "nn.storage";
/// The dimension of a matrix along which its NF4 blocks will run.
inline constexpr llvm::StringLiteral kNf4AxisAttr = "nn.nf4_axis";

} // namespace partita

#endif // PARTITA_PASSES_TRAIN_STORAGE_H
