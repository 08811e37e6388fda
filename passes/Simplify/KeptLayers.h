//===- KeptLayers.h - Layers that rewrites leave alone ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A pin may name a layer that a rewrite would remove, or a dimension that it
// would change. The module lists such layers in `partita.kept_layers`, and the
// rewrite is then made everywhere else.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SIMPLIFY_KEPTLAYERS_H
#define PARTITA_PASSES_SIMPLIFY_KEPTLAYERS_H

#include "mlir/IR/BuiltinOps.h"

namespace partita::simplify {

/// Adds a layer to those that `module` keeps.
void keepLayer(mlir::ModuleOp module, llvm::StringRef name);

/// True if `op` belongs to a kept layer.
bool isKept(mlir::Operation *op);

/// Lets the users of `from` use `to`, unless an operation of a kept layer would
/// then be unused. Returns whether it has done so.
bool replaceUnlessKept(mlir::Value from, mlir::Value to);

} // namespace partita::simplify

#endif // PARTITA_PASSES_SIMPLIFY_KEPTLAYERS_H
