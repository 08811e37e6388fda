//===- Float32Nodes.h - Nodes that mixed precision leaves alone -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_FLOAT32NODES_H
#define PARTITA_DIALECTS_NN_IR_FLOAT32NODES_H

#include "llvm/ADT/StringRef.h"

namespace partita::nn {

/// Attribute of a module: the names of the nodes that PyTorch runs with
/// autocast switched off. Operations are found by their locations, because
/// rewrites and gradient rules keep those, unlike attributes.
inline constexpr llvm::StringLiteral kFloat32NodesAttr = "nn.float32_nodes";

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_FLOAT32NODES_H
