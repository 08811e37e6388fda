//===- Cuts.cpp - Where a chain of layers is cut --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Cost/Cuts.h"
#include "passes/Plan/Cost/StageModel.h"
#include "llvm/ADT/STLExtras.h"
#include <numeric>

namespace partita::stages {

std::vector<int> minimizeSlowest(int layers, int stages, StagePricer costOf) {
  // By stage and end: the least cost of the stages so far, and where the last
  // of them begins.
  std::vector<double> before(layers + 1, HUGE_VAL), best;
  std::vector<std::vector<int>> begins(stages, std::vector<int>(layers + 1));
  before[0] = -HUGE_VAL;
  for (int stage = 0; stage < stages; ++stage) {
    best.assign(layers + 1, HUGE_VAL);
    int last = layers - (stages - 1 - stage);
    for (int end = stage + 1 == stages ? layers : stage + 1; end <= last; ++end)
      for (int begin = end - 1; begin >= stage; --begin) {
        if (before[begin] >= best[end])
          continue;
        StageCost cost = costOf(stage, begin, end);
        if (cost.least >= best[end])
          break;
        if (double most = std::max(before[begin], cost.value);
            most < best[end]) {
          best[end] = most;
          begins[stage][end] = begin;
        }
      }
    before.swap(best);
  }
  if (layers < stages || before[layers] == HUGE_VAL)
    return {};
  std::vector<int> first(stages);
  for (int stage = stages - 1, end = layers; stage >= 0; --stage)
    end = first[stage] = begins[stage][end];
  return first;
}

namespace {

/// Cuts as if each stage had a pipeline rank of its own, with an equal share of
/// the time and the memory of the one that it is placed on.
class LinearCutter {
public:
  LinearCutter(const StageModel &model, const CutProblem &problem, int layers)
      : model(model), problem(problem), layers(layers),
        stages(int(problem.placement.size())) {
    for (int64_t rank : problem.placement)
      sharers.push_back(double(llvm::count(problem.placement, rank)));
  }

  std::vector<int> run() const {
    std::vector<int> balanced =
        minimizeSlowest(layers, stages, [&](int stage, int begin, int end) {
          Price price = priceOf(stage, begin, end);
          return StageCost{price.leastSlowness, price.slowness};
        });
    if (!balanced.empty())
      return minimizeStep(balanced);
    return minimizeSlowest(layers, stages, [&](int stage, int begin, int end) {
      StageModel::Figures figures = model.of(stage, begin, end);
      return StageCost{(figures.held + figures.working) / memoryOf(stage),
                       figures.bytes() / memoryOf(stage)};
    });
  }

private:
  /// A step takes the sum of all passages plus the largest slowness, which is
  /// infinite for a stage that does not fit.
  struct Price {
    double passage, slowness, leastSlowness;
  };
  /// A way to cut the layers before some end into some stages.
  struct Label {
    double passage, slowness;
    /// The last of these stages, and the label of those before it.
    int begin, previous;
  };

  double memoryOf(int stage) const {
    return problem.ranks[problem.placement[stage]].memory / sharers[stage];
  }

  Price priceOf(int stage, int begin, int end) const {
    StageModel::Figures figures = model.of(stage, begin, end);
    auto slowness = [&](double period, double bytes) {
      return bytes > memoryOf(stage)
                 ? HUGE_VAL
                 : sharers[stage] * (double(problem.microBatches - 1) * period +
                                     figures.once);
    };
    return {figures.compute + figures.delay,
            slowness(figures.periodOn(problem.ranks[problem.placement[stage]]),
                     figures.bytes()),
            slowness(figures.compute, figures.held + figures.working)};
  }

  /// Keeps the labels that no other beats in both figures.
  static void keepParetoFront(std::vector<Label> &labels) {
    llvm::stable_sort(labels, [](const Label &a, const Label &b) {
      return std::tie(a.slowness, a.passage) < std::tie(b.slowness, b.passage);
    });
    double least = HUGE_VAL;
    std::vector<Label> front;
    for (const Label &label : labels)
      if (label.passage < least) {
        least = label.passage;
        front.push_back(label);
      }
    labels = std::move(front);
  }

  /// `balanced` has the least slowness that there is, which bounds that of all
  /// labels from below, and its step bounds theirs from above.
  std::vector<int> minimizeStep(const std::vector<int> &balanced) const {
    double floor = 0, bound = 0;
    for (int stage = 0; stage < stages; ++stage) {
      Price price = priceOf(stage, balanced[stage],
                            stage + 1 < stages ? balanced[stage + 1] : layers);
      floor = std::max(floor, price.slowness);
      bound += price.passage;
    }
    constexpr double kRounding = 1 + 1e-9;
    bound = (bound + floor) * kRounding;
    // By number of stages and their end.
    std::vector<std::vector<std::vector<Label>>> labels(
        stages + 1, std::vector<std::vector<Label>>(layers + 1));
    labels[0][0] = {{0, floor, 0, 0}};
    for (int stage = 0; stage < stages; ++stage)
      for (int end = stage + 1 == stages ? layers : stage + 1;
           end <= layers - (stages - 1 - stage); ++end) {
        std::vector<Label> &front = labels[stage + 1][end];
        for (int begin = end - 1; begin >= stage; --begin) {
          if (labels[stage][begin].empty())
            continue;
          Price price = priceOf(stage, begin, end);
          if (price.leastSlowness + model.leastComputeFrom(0) > bound)
            break;
          for (auto [i, label] : llvm::enumerate(labels[stage][begin])) {
            Label next{label.passage + price.passage,
                       std::max(label.slowness, price.slowness), begin, int(i)};
            if (next.passage + next.slowness + model.leastComputeFrom(end) <=
                bound)
              front.push_back(next);
          }
        }
        keepParetoFront(front);
      }
    const std::vector<Label> &complete = labels[stages][layers];
    if (complete.empty())
      return balanced;
    const Label *label =
        &*llvm::min_element(complete, [](const Label &a, const Label &b) {
          return a.passage + a.slowness < b.passage + b.slowness;
        });
    std::vector<int> first(stages);
    for (int stage = stages - 1; stage >= 0; --stage) {
      first[stage] = label->begin;
      label = &labels[stage][label->begin][label->previous];
    }
    return first;
  }

  const StageModel &model;
  const CutProblem &problem;
  int layers, stages;
  /// By stage, the number of stages on its pipeline rank.
  std::vector<double> sharers;
};

/// Smaller is better: first by what exceeds the memory, then by time.
using CutScore = std::pair<double, double>;

} // namespace

static CutScore exactScoreOf(const Cuts &cuts) {
  return {std::max(cuts.fullness, 1.0), cuts.seconds};
}

/// Unlike the exact score, this one falls when any of several equally slow or
/// full pipeline ranks is relieved.
static CutScore smoothScoreOf(const Cuts &cuts, const CutProblem &problem) {
  constexpr double kSharpness = 8;
  double excess = 0, slowest = 0, powers = 0;
  for (auto [rank, bytes, compute, link] : llvm::zip(
           problem.ranks, cuts.bytes, cuts.computeSeconds, cuts.linkSeconds)) {
    excess += std::pow(std::max(bytes / rank.memory - 1, 0.0), 2);
    slowest = std::max({slowest, compute, link});
    powers += std::pow(std::max(compute, link), kSharpness);
  }
  return {excess,
          cuts.seconds + double(problem.microBatches - 1) *
                             (std::pow(powers, 1 / kSharpness) - slowest)};
}

/// Moves runs of cuts by a few layers for as long as that lowers the score.
/// A run hands layers from the stage before it to the one after it, or back.
static Cuts descend(const StageModel &model, Cuts best, int layers,
                    llvm::function_ref<CutScore(const Cuts &)> scoreOf) {
  auto stages = int(best.firstLayers.size());
  // The number of stages that are priced, which bounds the time.
  int64_t budget = 2'000'000;
  CutScore score = scoreOf(best);
  auto tryShift = [&](int from, int to, int shift) {
    std::vector<int> first = best.firstLayers;
    for (int stage = from; stage <= to; ++stage)
      first[stage] += shift;
    if (first[from] <= first[from - 1] ||
        first[to] >= (to + 1 < stages ? first[to + 1] : layers))
      return false;
    budget -= stages;
    Cuts tried = model.evaluate(std::move(first));
    if (!(scoreOf(tried) < score))
      return false;
    best = std::move(tried);
    score = scoreOf(best);
    return true;
  };
  for (bool hasImproved = true; std::exchange(hasImproved, false);)
    for (int length = 0; length + 1 < stages; ++length)
      for (int from = 1; from + length < stages && budget > 0; ++from)
        for (int shift : {1, -1, 2, -2, 3, -3, 4, -4})
          while (tryShift(from, from + length, shift))
            hasImproved = true;
  return best;
}

/// Returns the best of all ways to cut, or nothing if there are too many.
static std::optional<Cuts> tryAllCuts(const StageModel &model, int layers,
                                      int stages) {
  constexpr double kMostWays = 5000;
  double ways = 1;
  for (int i = 1; i < stages; ++i)
    ways *= double(layers - i) / i;
  if (ways > kMostWays)
    return std::nullopt;
  std::vector<int> first(stages);
  std::iota(first.begin(), first.end(), 0);
  Cuts best = model.evaluate(first);
  while (true) {
    int stage = stages - 1;
    while (stage > 0 && first[stage] == layers - (stages - stage))
      --stage;
    if (stage == 0)
      return best;
    std::iota(first.begin() + stage, first.end(), first[stage] + 1);
    if (Cuts tried = model.evaluate(first);
        exactScoreOf(tried) < exactScoreOf(best))
      best = std::move(tried);
  }
}

Cuts evaluateCuts(const Chain &chain, const CutProblem &problem,
                  std::vector<int> firstLayers) {
  return StageModel(chain, problem).evaluate(std::move(firstLayers));
}

Cuts findCuts(const Chain &chain, const CutProblem &problem) {
  StageModel model(chain, problem);
  auto layers = int(chain.layers.size()),
       stages = int(problem.placement.size());
  bool isLinear = problem.placement.size() == problem.ranks.size();
  if (!isLinear)
    if (std::optional<Cuts> best = tryAllCuts(model, layers, stages))
      return std::move(*best);
  std::vector<int> first = LinearCutter(model, problem, layers).run();
  // Only figures that are not finite leave nothing to choose by.
  for (int stage = int(first.size()); stage < stages; ++stage)
    first.push_back(stage * layers / stages);
  Cuts start = model.evaluate(std::move(first));
  if (isLinear)
    return start;
  Cuts smooth = descend(model, start, layers, [&](const Cuts &cuts) {
    return smoothScoreOf(cuts, problem);
  });
  smooth = descend(model, std::move(smooth), layers, exactScoreOf);
  return exactScoreOf(start) < exactScoreOf(smooth)
             ? descend(model, std::move(start), layers, exactScoreOf)
             : smooth;
}

} // namespace partita::stages
