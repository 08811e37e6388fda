//===- GridSteps.h - Steps on grids of processes ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Training steps on a grid of Pr x Pc processes for the simulator, with the
// collectives of passes/Analysis/Cost/IntegratedParallelism.h.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_PUBLISHED_GRIDSTEPS_H
#define PARTITA_TOOLS_LIB_PUBLISHED_GRIDSTEPS_H

#include "passes/Analysis/Cost/IntegratedParallelism.h"
#include "passes/Analysis/Cost/Simulator.h"

namespace partita::published {

/// Multiplications and additions of a layer for one sample, going forward.
double operationsOf(const cost::GridLayer &layer);

struct GridShape {
  std::vector<cost::GridLayer> layers;
  cost::GridUse convolutions = cost::GridUse::batch;
  cost::GridUse others = cost::GridUse::model;
  cost::Grid grid;
  double batch = 0;
  /// A word is what the formulas count in.
  cost::AlphaBeta word;
  /// Of a process.
  double operationsPerSecond = 0;
  /// The sums of gradients of weights go on while the layers before compute.
  /// Layers wait for all other communication.
  bool isOverlapped = false;
};

/// All processes do the same: a class. Samples, outputs and rows of images are
/// dealt out evenly.
cost::SimClass gridStep(const GridShape &shape);
/// Seconds of the step, as the simulator plays it.
double simulatedSeconds(const GridShape &shape);
/// The grid of `ranks` processes with the least simulated step, of those whose
/// Pc divides the batch at most into single samples.
cost::Grid bestSimulatedGrid(GridShape shape, int64_t ranks);

} // namespace partita::published

#endif // PARTITA_TOOLS_LIB_PUBLISHED_GRIDSTEPS_H
