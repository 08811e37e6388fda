//===- LayerFigures.h - a simulated step by layers --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Divides the time of a simulated step among the layers, so that each second
// counts once. A wait counts for the layer whose collective runs meanwhile, and
// not for the layer that is held up. The time of a bucket is divided among its
// parameters by their bytes. A fused launch counts for its first main layer.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_STEPS_LAYERFIGURES_H
#define PARTITA_TOOLS_REPORTS_STEPS_LAYERFIGURES_H

#include "passes/Analysis/Simulator/MemoryCurve.h"
#include "tools/reports/Steps/PlannedLayers.h"

namespace partita::sweep {

/// The time and the memory that a rank spends on a layer in one step.
struct LayerFigures {
  /// Seconds of computation. `forward` includes the loss. `backward` includes
  /// recomputation, and the update as far as the compute stream runs it or
  /// waits for it.
  double forward = 0, backward = 0;
  /// Seconds of the collectives for its activations, and for its parameters and
  /// their gradients.
  double activations = 0, gradients = 0;
  /// Seconds in which the compute stream waits for these, or for host memory.
  double exposed = 0;
  /// Bytes on the fullest rank when most memory is in use.
  double memory = 0;

  double compute() const { return forward + backward; }
  void add(const LayerFigures &other, double share = 1);
};

/// A collective that reshards activations or their gradients.
struct LayerReshard {
  /// The index of the layer that it counts for, and of the layer that has made
  /// its operand, if that is known.
  size_t layer = 0;
  std::optional<size_t> source;
  /// For example "all_gather".
  llvm::StringRef collective;
  bool isForward = true;
  /// True if it is about an input of the layer, and not about its result.
  bool isOfInput = false;
  /// The bytes that the rank sends in a step.
  double bytes = 0;
};

struct StepByLayers {
  std::vector<PlannedLayer> layers;
  /// There is an entry for each of `layers`.
  std::vector<LayerFigures> figures;
  std::vector<LayerReshard> reshards;
  /// `others` has the time and memory that belong to no layer. `betweenStages`
  /// has the time in which the ranks of a pipeline wait for other stages.
  LayerFigures others, betweenStages;
  /// The ranks whose times these are: one, or one of each pipeline rank.
  /// Without a simulation there is none.
  std::vector<int64_t> ranks;
  double stepSeconds = 0;
  /// The part of all `exposed` seconds that is for host memory.
  double hostWaits = 0;
  /// True if the step ends in its outputs, and has no loss.
  bool isFunction = false;

  /// A rank of a pipeline has only some layers, so there they have no memory.
  bool hasMemory() const { return ranks.size() == 1; }
  LayerFigures total() const;
};

/// `memory` is that of the fullest rank. If the program was stored after its
/// plan phase, `layers` is empty, and the launches stand for them.
StepByLayers divideByLayers(std::vector<PlannedLayer> layers,
                            mlir::ModuleOp scheduled,
                            const std::vector<cost::SimClass> &classes,
                            const cost::Simulation &simulation,
                            const cost::MemoryCurve &memory);

} // namespace partita::sweep

#endif // PARTITA_TOOLS_REPORTS_STEPS_LAYERFIGURES_H
