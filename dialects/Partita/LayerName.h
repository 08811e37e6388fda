//===- LayerName.h - The name of a layer ------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A layer is what one ONNX node has become. Its operations carry its name as
// their location, through all passes:
//
//   loc("layers.0.mlp.up"("node_linear_4"))   the path of a module, and the
//   node loc("/fc1/Gemm")                          a node that has no other
//   name
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_PARTITA_LAYERNAME_H
#define PARTITA_DIALECTS_PARTITA_LAYERNAME_H

#include "mlir/IR/Location.h"

namespace partita {

struct LayerName {
  /// Partita prints this name. It is empty for an operation of no layer.
  llvm::StringRef name;
  /// Flags and plans also accept the name of the ONNX node.
  llvm::StringRef node;

  /// Reads a location. A fused one is named after its last part, which is the
  /// consumer of the others.
  static LayerName of(mlir::Location loc);

  /// Returns the location of the layer's operations. With a `suffix` it is that
  /// of a new layer beside this one.
  mlir::Location locate(mlir::MLIRContext *context,
                        llvm::StringRef suffix = "") const;
};

/// Spells `name` as the name of an SSA value, in which slashes become dots.
std::string asValueName(llvm::StringRef name);

} // namespace partita

#endif // PARTITA_DIALECTS_PARTITA_LAYERNAME_H
