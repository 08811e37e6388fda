//===- StageModel.h - Time and memory of a stage ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_COST_STAGEMODEL_H
#define PARTITA_PASSES_PLAN_COST_STAGEMODEL_H

#include "passes/Plan/Cost/Cuts.h"
#include <algorithm>

namespace partita::stages {

/// Prices any run of layers as any stage of a problem, from running sums.
class StageModel {
public:
  StageModel(const Chain &chain, const CutProblem &problem);

  struct Figures {
    /// Seconds for one micro-batch: of computation, of the messages that the
    /// stage sends and receives, and until those that it sends have arrived.
    double compute = 0, sending = 0, receiving = 0, delay = 0;
    /// Seconds for the gradients of its weights, once in a step.
    double once = 0;
    /// The bytes of its weights and activations, of the buffers of its
    /// messages, and of what its backward pass needs for a moment.
    double held = 0, mailboxes = 0, working = 0;

    /// Returns the seconds between two micro-batches.
    double periodOn(const PipeRank &rank) const {
      double link = std::max(sending, receiving);
      return rank.overlapsMessages ? std::max(compute, link) : compute + link;
    }
    double bytes() const { return held + mailboxes + working; }
  };

  /// The stage has the layers from `begin` to before `end`. It holds all
  /// weights that it reads, as if its pipeline rank had no other stage.
  Figures of(int stage, int begin, int end) const;

  /// As evaluateCuts.
  Cuts evaluate(std::vector<int> firstLayers) const;

  /// Returns a lower bound of the computation of the layers from `begin` on.
  double leastComputeFrom(int begin) const { return fastestRest[begin]; }

private:
  Figures withoutTied(int stage, int begin, int end) const;
  /// Adds a weight that several layers read to a stage that holds it.
  void addTied(const ChainWeight &weight, int stage, int begin,
               Figures &figures) const;
  cost::AlphaBeta linkBetween(int stage, int other) const;

  const Chain &chain;
  const CutProblem &problem;
  int layers, stages;
  /// Sums over the layers before each index. The first two are by pipeline
  /// rank, and weights count only if one layer reads them.
  std::vector<std::vector<double>> computeSums, weightSums;
  std::vector<double> savedSums, gradientSums, fastestRest;
  /// Those that the same layers read are added up.
  std::vector<ChainWeight> tied;
  /// By first layer and number of further layers, the most bytes that one of
  /// them needs for a moment.
  std::vector<std::vector<double>> mostWorking;
  /// By stage: to the next one, to the previous one, and to the first one.
  std::vector<cost::AlphaBeta> toNext, toPrevious, toFirst;
  /// What a checkpoint of recomputation takes for one sample.
  double checkpointBytes = 0;
};

} // namespace partita::stages

#endif // PARTITA_PASSES_PLAN_COST_STAGEMODEL_H
