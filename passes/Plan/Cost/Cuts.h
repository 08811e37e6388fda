//===- Cuts.h - Where a chain of layers is cut ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// With m micro-batches, a step is estimated as in Alpa (Zheng et al., OSDI
// 2022):
//
//     the sum of all stages and messages + (m - 1) * the slowest pipeline rank
//
// Where messages overlap computation, a pipeline rank is as slow as the longer
// of the two. Tied weights add the exchange of their gradients, once in a step.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_COST_CUTS_H
#define PARTITA_PASSES_PLAN_COST_CUTS_H

#include "dialects/Dist/Machine/Machine.h"
#include "passes/Plan/Cost/Chain.h"
#include "llvm/ADT/STLFunctionalExtras.h"
#include <cmath>
#include <functional>

namespace partita::stages {

/// What the slowest and smallest device of a pipeline rank can do.
struct PipeRank {
  /// By layer, for its share of one micro-batch, without recomputation.
  std::vector<LayerSeconds> seconds;
  double memory = HUGE_VAL;
  /// The samples of a micro-batch whose activations it holds; a fraction if
  /// model or domain splits divide them further.
  double samples = 1;
  /// The shares of the bytes of a ChainWeight that it holds.
  double valueShare = 1, gradientShare = 1, stateShare = 1;
  /// Seconds that it spends once in a step for each byte of gradient that its
  /// layers have, to reduce and apply it.
  double secondsPerGradientByte = 0;
  /// False if its passes have collectives, which cannot run beside a message.
  bool overlapsMessages = true;
};

struct CutProblem {
  std::vector<PipeRank> ranks;
  /// By stage: its pipeline rank, and the micro-batches whose activations it
  /// keeps (dist::microBatchesInFlight).
  std::vector<int64_t> placement, inFlight;
  int64_t microBatches = 1;
  /// Those of one micro-batch, on all ranks of a pipeline rank together.
  double samples = 1;
  /// Whether each layer keeps only its input, and runs forward twice.
  bool recomputes = false;
  /// What it takes to send between two different pipeline ranks. A byte is one
  /// of the chain, so beta includes parallel ports and narrower types on the
  /// wire. Without it, sending is free.
  std::function<cost::AlphaBeta(int64_t from, int64_t to)> link;
};

struct Cuts {
  /// The first layer of each stage, beginning with 0.
  std::vector<int> firstLayers;
  /// The estimate of a step.
  double seconds = 0;
  /// By pipeline rank: its seconds of computation for a micro-batch, the
  /// seconds that its link is busy in the fuller direction, and its bytes.
  std::vector<double> computeSeconds, linkSeconds, bytes;
  /// The largest share of its memory that a pipeline rank needs.
  double fullness = 0;

  bool fits() const { return fullness <= 1; }
};

/// Returns the figures of the stages that begin at `firstLayers`.
Cuts evaluateCuts(const Chain &chain, const CutProblem &problem,
                  std::vector<int> firstLayers);

/// Returns the fastest cuts that fit, or those of the least fullness if none
/// does. The chain needs a layer for each stage. The result is optimal if each
/// pipeline rank has one stage, or if there are few ways to cut. Otherwise it
/// is a local optimum, found from the cuts that give the stages of a pipeline
/// rank equal shares of it.
Cuts findCuts(const Chain &chain, const CutProblem &problem);

struct StageCost {
  /// A lower bound of `value` that does not fall when the stage grows.
  double least = 0;
  /// Infinite if the stage is impossible.
  double value = 0;
};
/// Prices a stage that has the layers from `begin` to before `end`.
using StagePricer =
    llvm::function_ref<StageCost(int stage, int begin, int end)>;

/// Returns the first layers of the stages whose largest cost is least; none if
/// that is infinite.
std::vector<int> minimizeSlowest(int layers, int stages, StagePricer costOf);

} // namespace partita::stages

#endif // PARTITA_PASSES_PLAN_COST_CUTS_H
