//===- UnfusedLayers.h - Layers that are still small operations -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_ADVICE_UNFUSEDLAYERS_H
#define PARTITA_TOOLS_REPORTS_ADVICE_UNFUSEDLAYERS_H

#include "dialects/NN/IR/NNOps.h"
#include "llvm/ADT/SetVector.h"

#include <vector>

namespace partita::advice {

struct UnfusedLayer {
  enum class Kind {
    attention,
    /// A recurrence in one node, such as an LSTM or a Scan.
    unrolledNode,
    /// A recurrence that has nodes for each step, or sums decays in chunks.
    steps,
    chunks,
    /// A linear layer with its cross-entropy, which may yet be fused.
    head
  };

  Kind kind;
  /// The operation by whose node the user knows it.
  mlir::Operation *anchor;
  /// Its forward operations. Those of a head begin with the loss.
  llvm::SetVector<mlir::Operation *> ops;
};

/// Finds them by their structure, in a training step before partitioning.
std::vector<UnfusedLayer> findUnfusedLayers(mlir::Block &step);

} // namespace partita::advice

#endif // PARTITA_TOOLS_REPORTS_ADVICE_UNFUSEDLAYERS_H
