//===- LayerBlocks.h - repeated blocks of layers ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_STEPS_LAYERBLOCKS_H
#define PARTITA_TOOLS_REPORTS_STEPS_LAYERBLOCKS_H

#include "tools/reports/Steps/PlannedLayers.h"

namespace partita::sweep {

/// A main layer in all its repetitions, or the heading of a repeated block.
struct LayerRow {
  /// This names all repetitions, as "layers.*.mlp" or "n0 to n6" do.
  std::string name;
  /// The name below the headings of its blocks, as in "mlp" or "4 x n0 to n6".
  std::string label;
  /// The number of blocks around it.
  int depth = 0;
  /// The index of the main layer in each repetition. A heading has none.
  std::vector<size_t> layers;

  bool isHeading() const { return layers.empty(); }
};

/// Returns the main layers in the order of the model, with repeated blocks
/// once.
std::vector<LayerRow> foldLayers(llvm::ArrayRef<PlannedLayer> layers);

/// Returns the index behind the layers that count for the main layer `main`.
size_t endOfRow(llvm::ArrayRef<PlannedLayer> layers, size_t main);

} // namespace partita::sweep

#endif // PARTITA_TOOLS_REPORTS_STEPS_LAYERBLOCKS_H
