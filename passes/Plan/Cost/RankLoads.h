//===- RankLoads.h - Time and memory of pipeline ranks ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_COST_RANKLOADS_H
#define PARTITA_PASSES_PLAN_COST_RANKLOADS_H

#include "passes/Plan/Cost/ChainCost.h"
#include "passes/Plan/Cost/Divisions.h"
#include "passes/Schedule/Order/Schedule.h"

namespace partita::planner {

/// All that is decided about a pipeline but its cuts.
struct PipelineShape {
  const Division *division = nullptr;
  ChainCost *costs = nullptr;
  const std::vector<int64_t> *placement = nullptr;
  dist::PipelineOrder order = dist::PipelineOrder::one_f_one_b;
  int64_t warmup = 1;
  /// The samples of a micro-batch on a rank of the widest pipeline rank.
  int64_t samples = 1, microBatches = 1;
  int zero = 0;
  /// See Savings::defersDivisor.
  bool sumsApart = false;
};

/// What lowered pipelines have shown the estimate to miss.
struct PipelineCorrections {
  /// Factors on all memory but the persistent state, and on computation.
  double transient = 1, pace = 1;
  /// By pipeline rank, or empty: bytes to add, and a further factor on
  /// computation.
  std::vector<double> bytes, paces;
  /// The share of a device that an estimate may fill.
  double usable = 0.97;
};

/// The first layer of each stage, and then the number of layers.
using Boundaries = std::vector<int>;

/// What a rank of a pipeline rank does under some cuts.
struct RankLoad {
  /// For each micro-batch: seconds of computation, and of sending.
  double compute = 0, link = 0;
  /// Seconds after its last backward pass, to reduce gradients and update.
  double update = 0;
  double persistent = 0, memory = 0;
  /// The bytes that recomputing all that it may would still save, and the
  /// seconds that this would add to a micro-batch.
  double savable = 0, replay = 0;
};

class RankLoads {
public:
  RankLoads(const PipelineShape &shape, const cost::Machine &machine,
            PipelineCorrections corrections);

  /// What the stages of a pipeline rank take.
  struct Details {
    std::vector<pipeline::StageSeconds> seconds;
    /// A stage recomputes the layers from its first to before this one.
    std::vector<int> recomputedEnds;
  };
  /// Where recomputation is optional, a pipeline rank recomputes as few blocks
  /// as make it fit. Fills in the entries of `details` for its stages.
  RankLoad loadOf(int64_t rank, const Boundaries &cuts,
                  Details *details = nullptr) const;
  /// Returns the load of a pipeline rank that has `share` of every layer,
  /// before optional recomputation.
  RankLoad meanLoadOf(int64_t rank, double share) const;
  /// The seconds that each micro-batch adds to the step of a rank with this
  /// load.
  double paceOf(int64_t rank, const RankLoad &load) const;
  /// The bytes that an estimate may have.
  double limitOf(int64_t rank) const {
    return corrections.usable * (*shape.division)[rank].memory;
  }

  /// The link from a stage to the next, for the bytes of one sample. It is free
  /// inside a pipeline rank.
  cost::AlphaBeta linkAfter(int64_t stage) const { return links[stage]; }
  /// The link between two pipeline ranks, for the bytes that one rank sends.
  cost::AlphaBeta linkBetween(int64_t from, int64_t to) const;
  /// The seconds of a message from a stage that ends at `cut` to the next.
  double messageSeconds(int64_t stage, int cut) const;
  bool hasCollectives(int64_t rank) const;
  int64_t samplesOf(int64_t rank) const { return ranks[rank].samples; }
  /// The ranks of a pipeline rank that share its state under ZeRO.
  int64_t replicasOf(int64_t rank) const { return ranks[rank].replicas; }
  const ChainCost::Seconds &secondsOf(int64_t rank) const {
    return *ranks[rank].seconds;
  }
  int64_t numRanks() const { return int64_t(ranks.size()); }
  int64_t numStages() const { return int64_t(shape.placement->size()); }

  const PipelineShape shape;
  /// By stage: the most micro-batches that it holds at once. They begin as a
  /// guess, which a schedule can replace.
  std::vector<int64_t> inFlight;

private:
  struct Rank {
    llvm::SmallVector<int64_t, 2> stages;
    int64_t samples = 0, replicas = 1;
    const ChainCost::Seconds *seconds = nullptr;
    /// Seconds for each byte of a reduce-scatter or an all-gather, and for each
    /// that a kernel streams through memory.
    double collective = 0, stream = 0;
    double pace = 1;
  };
  /// The sums over the layers of a stage, or over a share of all layers.
  struct Work {
    pipeline::StageSeconds seconds;
    WeightLoad weights;
    double largestGradient = 0, largestRead = 0;
  };

  Work workOf(const Rank &rank, int begin, int end) const;
  pipeline::StageSeconds secondsOf(const Rank &rank, const Work &work) const;
  /// Adds the state, its buffers and its update to a load.
  void addState(const Rank &rank, const Work &all, RankLoad &load) const;
  /// The micro-batches whose backward pass, and whose weight gradients, a stage
  /// keeps activations for.
  std::pair<double, double> depthsOf(int64_t stage) const;

  const cost::Machine &machine;
  PipelineCorrections corrections;
  std::vector<Rank> ranks;
  std::vector<cost::AlphaBeta> links;
  /// By node: its devices that send to other nodes.
  std::map<int64_t, int64_t> senders;
};

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_COST_RANKLOADS_H
