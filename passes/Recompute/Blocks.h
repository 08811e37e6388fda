//===- Blocks.h - What a pattern recomputes together ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_RECOMPUTE_BLOCKS_H
#define PARTITA_PASSES_RECOMPUTE_BLOCKS_H

#include "dialects/NN/IR/NameIndex.h"
#include "passes/Recompute/ForwardPass.h"

namespace partita::recompute {

/// Layers that are recomputed together, from what enters them.
struct LayerBlock {
  llvm::SmallVector<mlir::Operation *> layers;
  /// A module keeps its outputs, as with torch.utils.checkpoint. Nodes keep
  /// only those that another block starts from.
  bool keepsOutputs = true;
};

/// Finds the blocks that the patterns of --recompute and --stage name.
class NamedBlocks {
public:
  explicit NamedBlocks(const ForwardPass &forward);

  /// The blocks of the modules whose name matches `pattern`; if there are none,
  /// of the nodes.
  std::vector<LayerBlock> find(llvm::StringRef pattern) const;

private:
  std::vector<size_t> layersNear(llvm::StringRef pattern) const;
  std::vector<LayerBlock> moduleBlocks(llvm::StringRef pattern) const;
  std::vector<LayerBlock> nodeBlocks(llvm::StringRef pattern) const;

  const ForwardPass &forward;
  /// Both index the layers: by their own names, and by those of their weights.
  nn::NameIndex layerNames, weightNames;
  /// The layers that read a weight of a module, in ascending order.
  std::vector<size_t> moduleLayers;
  /// The cut after the last layer that is no part of the loss.
  int end = 0;
};

/// Returns "no module or node matches", with names that come near.
std::string describeNoMatch(const ForwardPass &forward,
                            llvm::StringRef pattern);

/// The blocks between the checkpoints that make the peak of saved activations
/// smallest. What follows the last checkpoint is in no block: the backward pass
/// begins there. Each stage of a pipeline has checkpoints of its own, and also
/// a last block if other micro-batches run before its backward pass. With
/// slices of rows, a model with attention has one block for each of them.
std::vector<LayerBlock> blocksBetweenCheckpoints(const ForwardPass &forward,
                                                 mlir::func::FuncOp step);

} // namespace partita::recompute

#endif // PARTITA_PASSES_RECOMPUTE_BLOCKS_H
