//===- PipelineSearch.cpp - Simulates the best pipelines ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/PipelineSearch.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "passes/Plan/Search/Log.h"
#include "passes/Plan/Search/Progress.h"
#include "runtime/text/Quantity.h"
#include "llvm/Support/FormatVariadic.h"

using namespace mlir;

namespace partita::planner {
namespace {

/// A simulated pipeline may take this share of its estimate.
constexpr double kLuck = 0.9;

const PipeRankLoad &fullestOf(const Candidate &pipeline) {
  return *llvm::max_element(pipeline.pipeRanks, [](auto &a, auto &b) {
    return a.memory / a.capacity < b.memory / b.capacity;
  });
}

/// Lowers and simulates the choices of a planner, each of which corrects the
/// next.
class PipelineSelection {
public:
  PipelineSelection(PipelinePlanner &planner, const PlannerOptions &problem,
                    const Finalists &finalists, Trials &trials)
      : planner(planner), knowsMemory(problem.knowsMemory),
        extraSavings(problem.extraSavings), finalists(finalists),
        trials(trials) {}

  /// Looks for a pipeline that takes less than `limit` seconds. Returns the
  /// fastest that fits, or else the closest.
  std::optional<Candidate> run(double limit) {
    std::optional<Candidate> closest;
    for (ExtraSavings extra : extraSavings) {
      if (!extra.empty() && !planner.hasLackedMemory())
        break;
      planner.setExtraSavings(extra);
      tryFastest(limit, extra);
      // Without a limit, no other plan fits. Estimates alone must not give up.
      if (!best && knowsMemory && std::isinf(limit) && !trials.foundBug()) {
        trySmallest();
        if (best)
          tryFastest(limit, extra);
      }
      if (trials.foundBug())
        return std::nullopt;
      if (last &&
          (!closest || std::max(last->fullness(), 1.0) < closest->fullness()))
        closest = last;
      last.reset();
    }
    return best ? best : closest;
  }

private:
  void simulate(Candidate candidate) {
    trials.simulate(&candidate);
    if (trials.foundBug())
      return;
    planner.learn(trials.outcomeOf(candidate) ? &candidate : nullptr);
    candidate.fits = candidate.scheduledSeconds.has_value();
    if (candidate.fits &&
        (!best || candidate.seconds() * candidate.extra.surcharge() <
                      best->seconds() * best->extra.surcharge()))
      best = candidate;
    last = std::move(candidate);
  }

  /// Goes on while the planner's next choice promises to fit and to be faster.
  void tryFastest(double limit, ExtraSavings extra) {
    constexpr int64_t kMostTries = 5;
    // The share of the step that another round must promise.
    constexpr double kWorthwhile = 0.99;
    // What the estimate of transient memory may be too large by.
    constexpr double kMemoryDoubt = 2;
    for (int64_t round = 0; round < kMostTries && !trials.foundBug(); ++round) {
      // A pipeline that nearly fits gets a second try beyond the budget.
      if (best && last &&
          (!knowsMemory ||
           round >= finalists.budgetFor(*best) + (last->fits ? 2 : 3)))
        return;
      // Only a pipeline that fits is timed, and corrects the estimates of time.
      double bound =
          best ? std::min(kWorthwhile * best->seconds(), limit) : limit / kLuck;
      bound /= extra.surcharge();
      Progress::note("cutting pipelines");
      std::optional<Candidate> next = planner.next(bound);
      if (!next) {
        LLVM_DEBUG(llvm::dbgs() << "no further pipeline promises to beat "
                                << stepText(bound) << '\n');
        return;
      }
      const PipeRankLoad &fullest = fullestOf(*next);
      bool mayFit =
          next->fits ||
          (!last && !best &&
           fullest.persistent +
                   (fullest.memory - fullest.persistent) / kMemoryDoubt <=
               fullest.capacity);
      if (!mayFit || next->estimate.seconds >= bound) {
        LLVM_DEBUG(llvm::dbgs()
                   << "dropped " << figuresOf(*next)
                   << (mayFit ? ": it has to beat " + stepText(bound) : "")
                   << '\n');
        if (!last)
          last = std::move(next);
        return;
      }
      simulate(std::move(*next));
    }
  }

  /// Tries the pipelines that need least memory. Only the bytes of the state
  /// are known well enough to rule out the first of them.
  void trySmallest() {
    constexpr int64_t kMostTries = 3;
    // After a correction, the estimate of memory is within this factor.
    constexpr double kMemoryDoubt = 1.03;
    for (int64_t round = 0; round < kMostTries && !best && !trials.foundBug();
         ++round) {
      std::optional<Candidate> next = planner.smallest();
      if (!next || llvm::any_of(next->pipeRanks, [&](const PipeRankLoad &rank) {
            return (round == 0 ? rank.persistent : rank.memory / kMemoryDoubt) >
                   rank.capacity;
          }))
        return;
      simulate(std::move(*next));
    }
  }

  PipelinePlanner &planner;
  bool knowsMemory;
  ArrayRef<ExtraSavings> extraSavings;
  const Finalists &finalists;
  Trials &trials;
  /// The fastest pipeline that fits, and the last one that was considered.
  std::optional<Candidate> best, last;
};

/// Returns the savings that the user's flags have kept from the search and that
/// could help, each followed by ", ".
std::string listWithheld(const PlannerOptions &problem, const StepGraph &graph,
                         const PipeRankLoad &fullest) {
  std::string text;
  if (problem.constraints.zero && *problem.constraints.zero < 3 &&
      fullest.devices.size() > 1)
    text += "--zero auto, ";
  if (fullest.persistent > fullest.capacity) {
    if (!graph.offloads)
      text += "--offload auto, ";
    if (!problem.constraints.averagesState() &&
        llvm::any_of(graph.parameters, std::mem_fn(&Parameter::hasCopy)))
      text += "--state-type bf16, ";
    return text;
  }
  if (!graph.microBatch.empty() && *llvm::max_element(graph.microBatch) > 1)
    text += "a smaller --micro-batch, ";
  if (problem.recompute)
    text += "--recompute auto, ";
  return text;
}

func::FuncOp stepIn(ModuleOp module) {
  return module.lookupSymbol<func::FuncOp>("step");
}

} // namespace

FailureOr<PlanResult> planStages(ModuleOp trained, const FoundPlan &found,
                                 const PlannerOptions &problem,
                                 ArrayRef<int64_t> sizes,
                                 const Finalists &finalists, Trials &trials) {
  auto error = [&] { return emitError(UnknownLoc::get(trained.getContext())); };
  int64_t stages = problem.constraints.pipeline.numStages();
  PipelinePlanner planner(stepIn(trained), *found.graph, *found.machine,
                          problem, sizes);
  if (planner.numLayers() < stages)
    return error() << "--pipeline: the model can be cut into at most "
                   << planner.numLayers() << " stages, found " << stages
                   << "; ask for fewer";
  std::optional<Candidate> chosen =
      PipelineSelection(planner, problem, finalists, trials).run(HUGE_VAL);
  if (trials.foundBug())
    return failure();
  if (!chosen)
    return error() << "--micro-batch: a pipeline has at most "
                   << dist::PipelineAttr::kMostMicroBatches
                   << " micro-batches; make them larger, or the batch smaller";
  if (trials.knows(*chosen) && trials.isRefused(*chosen)) {
    trials.reportRefusal(*chosen);
    return failure();
  }
  PlanResult result;
  // A nominal machine is no reason to fail.
  if (const PipeRankLoad &fullest = fullestOf(*chosen);
      !chosen->fits && problem.knowsMemory)
    result.error =
        llvm::formatv("no plan with {0} stages fits: the closest needs {1} "
                      "on pipeline rank {2}, and a device has {3}; "
                      "weights, gradients and "
                      "optimizer state take {4}; try {5}more ranks, or "
                      "devices with more memory",
                      stages, formatBytes(fullest.memory),
                      &fullest - chosen->pipeRanks.data(),
                      formatBytes(fullest.capacity),
                      formatBytes(fullest.persistent),
                      listWithheld(problem, *found.graph, fullest))
            .str();
  if (!result.error.empty())
    result.error += describeHost(*chosen);
  result.chosen = std::move(*chosen);
  result.isShortOfMemory = result.chosen.setup.zero > 0 ||
                           !result.chosen.extra.empty() ||
                           !result.chosen.setup.recompute.empty();
  result.grids = planner.numGrids();
  result.lowerBound = lowerBoundOf(*found.graph, planner.devices());
  return result;
}

bool allowsStages(const SearchOptions &options, const PlannerOptions &problem) {
  const Constraints &given = problem.constraints;
  return given.pipeline.numStages() == 0 && problem.knowsMemory &&
         problem.ranks > 1 && !problem.grid && !options.hasRules() &&
         !options.sharesWork() && !given.placesShards();
}

std::optional<Candidate> tryStages(ModuleOp trained, const FoundPlan &found,
                                   const PlannerOptions &problem,
                                   const Candidate &rival,
                                   const Finalists &finalists, Trials &trials) {
  // Bubbles and uneven stages add at least this share to the computation.
  constexpr double kLeastOverhead = 0.05;
  const StepGraph &graph = *found.graph;
  if (graph.microBatch.size() > 1)
    return std::nullopt;
  double limit =
      rival.fits ? rival.seconds() / (1 + found.worthwhile) : HUGE_VAL;
  double speed = 0;
  PipelineDevices pool(
      graph, *found.machine,
      cost::devicesOfRanks(problem.ranks, problem.constraints.devices));
  for (const DeviceCost &kind : pool.costs.kinds)
    speed += double(kind.ranks) * kind.samplesPerSecond;
  // At best, a pipeline saves the time that the rival idles or computes twice.
  double duplication =
      std::max(1.0, rival.estimate.compute * speed /
                        double(std::max<int64_t>(graph.batch, 1)));
  if ((1 + kLeastOverhead) * busySecondsOf(rival) / duplication >= limit) {
    LLVM_DEBUG(llvm::dbgs() << "no pipelines: " << labelOf(rival)
                            << " waits too little for stages to gain\n");
    return std::nullopt;
  }
  PipelinePlanner planner(stepIn(trained), graph, *found.machine, problem, {});
  return PipelineSelection(planner, problem, finalists, trials).run(limit);
}

} // namespace partita::planner
