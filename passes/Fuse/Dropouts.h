//===- Dropouts.h - Dropouts whose masks are flags --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_FUSE_DROPOUTS_H
#define PARTITA_PASSES_FUSE_DROPOUTS_H

#include "dialects/NN/IR/NNOps.h"

namespace partita {

/// partita-narrow-masks writes a dropout as these two operations:
///
///     %scaled = nn.mul %x, 1 / (1 - ratio)
///     %y = nn.select %kept, %scaled, 0
struct Dropout {
  mlir::Value x, kept, y;
  nn::DropoutMaskOp mask;

  /// Returns the dropout that computes `y`.
  static std::optional<Dropout> behind(mlir::Value y);
  /// Returns the first dropout that reads `x`.
  static std::optional<Dropout> after(mlir::Value x);
};

} // namespace partita

#endif // PARTITA_PASSES_FUSE_DROPOUTS_H
