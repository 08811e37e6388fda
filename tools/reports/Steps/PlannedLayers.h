//===- PlannedLayers.h - the layers of a planned model ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_STEPS_PLANNEDLAYERS_H
#define PARTITA_TOOLS_REPORTS_STEPS_PLANNEDLAYERS_H

#include "mlir/IR/BuiltinOps.h"
#include <string>
#include <vector>

namespace partita::sweep {

/// The words for the split of a layer that every rank computes in full.
constexpr llvm::StringLiteral kReplicated = "replicated";

/// A layer with the decisions that a plan has made for it.
struct PlannedLayer {
  enum class Kind {
    /// An input of the model.
    input,
    /// A matmul, a convolution, an attention or a look-up. Tables have a row
    /// for each, which includes the layers up to the next one.
    main,
    /// It combines the results of several layers, as a residual sum does.
    join,
    /// Any other layer, such as an activation or a norm. Graphs leave it out.
    minor
  };

  std::string name;
  Kind kind = Kind::minor;
  /// For example "conv" and "64x16x28x28", the shape of its result for the
  /// global batch.
  std::string op, shape;
  /// The split in words, as in "samples/2, out channels/4", and as --split
  /// takes it. Both are empty on a grid of one rank.
  std::string split, pin;
  /// The sync method of its largest parameter, or "". Trained ones count before
  /// frozen ones.
  std::string sync;
  /// This is equal for layers that compute the same on operands of equal
  /// shapes.
  std::string signature;
  /// The trained and frozen parameters that it reads, and the bytes in fp32 of
  /// those that no earlier layer reads.
  std::vector<std::string> parameters;
  double parameterBytes = 0;
  /// The indices of the nearest layers before it that are not minor.
  llvm::SmallVector<size_t, 2> sources;
  int64_t stage = 0;
};

/// Returns the inputs and then the layers of the training step, in the order of
/// the forward pass. `planned` has just been through the plan phase.
std::vector<PlannedLayer> plannedLayersOf(mlir::ModuleOp planned);

} // namespace partita::sweep

#endif // PARTITA_TOOLS_REPORTS_STEPS_PLANNEDLAYERS_H
