//===- DeviceChoice.cpp - Leaves out devices that slow the job ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/DeviceChoice.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "passes/Plan/Search/Log.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"

#include <numeric>
#include <set>

using namespace mlir;

namespace partita::planner {
namespace {

/// The operations of all subsets together that are listed, that are searched,
/// and that are searched although another subset has better devices.
constexpr int64_t kListedOperations = 200000, kSearchedOperations = 30000,
                  kDominatedOperations = 3000;
/// Fusion may take a step this far below the sum of its operations.
constexpr double kSlack = 1.05;

/// How many devices of each group.
using Counts = std::vector<int64_t>;

/// All of `most`, in steps of a device, else of a node, whichever gives no more
/// than `limit` subsets; else the fastest groups.
std::set<Counts> subsetsOf(const cost::Machine &machine, const Counts &most,
                           ArrayRef<double> speeds, size_t limit) {
  for (bool byNodes : {false, true}) {
    std::vector<Counts> all = {{}};
    for (auto [group, size] : llvm::zip(machine.groups, most)) {
      int64_t step = byNodes ? group.devices : 1;
      for (const Counts &shorter : std::exchange(all, {}))
        for (int64_t count = 0; count < size + step && all.size() <= limit;
             count += step)
          all.emplace_back(shorter).push_back(std::min(count, size));
    }
    if (all.size() <= limit)
      return {all.begin(), all.end()};
  }
  std::vector<size_t> order(most.size());
  std::iota(order.begin(), order.end(), 0);
  llvm::stable_sort(order,
                    [&](size_t a, size_t b) { return speeds[a] < speeds[b]; });
  std::set<Counts> subsets;
  Counts counts = most;
  for (size_t slowest : ArrayRef(order).take_front(limit)) {
    counts[slowest] = 0;
    subsets.insert(counts);
  }
  return subsets;
}

std::vector<int64_t> devicesOf(const cost::Machine &machine,
                               const Counts &counts) {
  std::vector<int64_t> devices;
  int64_t first = 0;
  for (auto [group, count] : llvm::zip(machine.groups, counts)) {
    llvm::append_range(devices, llvm::seq(first, first + count));
    first += group.size();
  }
  return devices;
}

std::vector<LeftOut> leftOutOf(const cost::Machine &machine, int64_t ranks,
                               ArrayRef<int64_t> used) {
  std::vector<LeftOut> list;
  for (int64_t device = 0; device < ranks; ++device) {
    if (llvm::is_contained(used, device))
      continue;
    size_t group = cost::placeOf(machine, device).group;
    if (list.empty() || list.back().group != group)
      list.push_back({group, machine.groups[group].kind.name, {}});
    list.back().devices.push_back(device);
  }
  return list;
}

/// Returns the least bytes of state that all ranks hold together.
double stateBytesOf(const StepGraph &graph) {
  WeightBytes all;
  for (const auto *list : {&graph.parameters, &graph.frozen})
    for (const Parameter &each : *list)
      if (each.value >= 0)
        all += WeightBytes::of(graph.tensors[each.value].bytes(),
                               list == &graph.parameters, each.hasCopy,
                               each.stateFactor);
  return all.total();
}

/// True if a subset uses a device although it leaves out one of another group
/// that is faster, has as much memory, and is as well connected.
bool isDominated(const cost::Machine &machine, const Counts &counts,
                 const Counts &all, ArrayRef<double> speeds) {
  for (auto [i, used] : llvm::enumerate(machine.groups))
    for (auto [j, spare] : llvm::enumerate(machine.groups))
      if (counts[i] > 0 && counts[j] < all[j] && used.devices == 1 &&
          std::pair(speeds[j], i) > std::pair(speeds[i], j) &&
          spare.kind.memory >= used.kind.memory && spare.site == used.site)
        return true;
  return false;
}

struct Subset {
  PlannerOptions problem;
  /// The step if nothing but computation took time.
  double leastSeconds = 0;
  bool isDominated = false;
};

/// Ranks that share a sample may wait for each other more than they gain. Tries
/// a half of them, a quarter, and so on, as long as their computation alone is
/// faster than the chosen step.
void compareWithFewerDevices(FoundPlan &found, PlannerOptions problem,
                             Finalists &finalists) {
  const StepGraph &graph = *found.graph;
  const Candidate &chosen = found.result.chosen;
  if (graph.batch >= problem.ranks || !chosen.fits || !chosen.scheduledSeconds)
    return;
  const double alone =
      double(graph.batch) /
      RankCosts(graph, *found.machine, /*ranks=*/1).of(0).samplesPerSecond;
  // `alone` knows of no fusion, so a plan may be this much faster.
  constexpr double kFusion = 1.25;
  std::optional<Candidate> best;
  while ((problem.ranks /= 2) > 0 &&
         alone / double(problem.ranks) <= kFusion * chosen.estimate.seconds) {
    Candidate plan = StepPlanner(graph, *found.machine, problem).plan().chosen;
    // Fewer devices win a near tie.
    if (plan.fits && (!best || plan.seconds() <= 1.01 * best->seconds()))
      best = std::move(plan);
  }
  if (!best || best->seconds() > kSlack * chosen.estimate.seconds)
    return;
  finalists.simulate(&*best);
  if (best->scheduledSeconds && best->seconds() <= chosen.seconds())
    found.result.onFewerDevices = std::move(best);
}

} // namespace

LogicalResult chooseDevices(FoundPlan &found, const PlannerOptions &problem,
                            bool mayLeaveOut, Finalists &finalists,
                            SubsetSearch search) {
  const cost::Machine &machine = *found.machine;
  const StepGraph &graph = *found.graph;
  // Scripts start a program for equal devices on all of them.
  if (machine.groups.size() == 1) {
    compareWithFewerDevices(found, problem, finalists);
    return success();
  }
  Counts all;
  std::vector<double> speeds, memories;
  int64_t first = 0;
  for (const cost::DeviceGroup &group : machine.groups) {
    all.push_back(std::clamp<int64_t>(problem.ranks - first, 0, group.size()));
    RankCosts alone(graph, cost::selectDevices(machine, first), /*ranks=*/1);
    speeds.push_back(all.back() ? alone.of(0).samplesPerSecond : 0);
    // An unknown host memory is infinite, which a count of 0 would turn into
    // NaN.
    memories.push_back(
        group.kind.memory +
        (graph.offloads ? std::min(alone.of(0).hostRoom, stateBytesOf(graph))
                        : 0));
    first += group.size();
  }
  auto sumOf = [](const Counts &counts, ArrayRef<double> figures) {
    return std::inner_product(counts.begin(), counts.end(), figures.begin(),
                              0.0);
  };
  auto subsetOf = [&](const Counts &counts) {
    Subset subset{problem, double(graph.batch) / sumOf(counts, speeds),
                  isDominated(machine, counts, all, speeds)};
    subset.problem.constraints.devices = devicesOf(machine, counts);
    subset.problem.ranks = int64_t(subset.problem.constraints.devices.size());
    return subset;
  };

  int64_t operations = std::max(graph.numOperations, 1);
  double state = stateBytesOf(graph);
  std::vector<Subset> subsets;
  if (mayLeaveOut)
    for (const Counts &counts :
         subsetsOf(machine, all, speeds,
                   size_t(std::clamp<int64_t>(kListedOperations / operations,
                                              17, 256))))
      if (counts != all && sumOf(counts, memories) > state)
        subsets.push_back(subsetOf(counts));
  // A subset of few devices is planned quickly, and its step prunes the others.
  llvm::stable_sort(subsets, [](const Subset &a, const Subset &b) {
    return std::tie(a.isDominated, a.problem.ranks, a.leastSeconds) <
           std::tie(b.isDominated, b.problem.ranks, b.leastSeconds);
  });

  PlanResult &best = found.result;
  Candidate withAll = best.chosen;
  std::vector<Candidate> allocations = best.allocations;
  // Fusion speeds up computation on fewer devices as it does on all.
  double fused =
      withAll.fits
          ? std::clamp(busySecondsOf(withAll) / subsetOf(all).leastSeconds, 0.5,
                       1.0)
          : 0.5;
  constexpr int64_t kLeastSearched = 4;
  int64_t budget = std::max(kSearchedOperations / operations, kLeastSearched),
          ofDominated = kDominatedOperations / operations;
  std::optional<Subset> winner;
  for (const Subset &subset : subsets) {
    double limit = best.chosen.fits ? best.chosen.seconds() : HUGE_VAL;
    bool isTooSlow = fused * subset.leastSeconds > kSlack * limit;
    bool isDropped =
        isTooSlow || (subset.isDominated ? ofDominated : budget)-- <= 0;
    LLVM_DEBUG({
      llvm::dbgs() << (isDropped ? "dropped" : "searching") << " the devices ";
      llvm::interleaveComma(subset.problem.constraints.devices, llvm::dbgs());
      if (isDropped)
        llvm::dbgs() << (isTooSlow ? ": they compute too slowly"
                                   : ": the budget of subsets is spent");
      llvm::dbgs() << '\n';
    });
    if (isDropped)
      continue;
    FailureOr<PlanResult> result = search(subset.problem, best.chosen);
    if (failed(result))
      return failure();
    if (!result->chosen.fits || result->chosen.seconds() >= limit)
      continue;
    best = std::move(*result);
    winner = subset;
  }

  Counts fast = all;
  for (auto [count, speed] : llvm::zip(fast, speeds))
    if (kSlack * speed < *llvm::max_element(speeds))
      count = 0;
  if (fast != all && best.chosen.stages.empty()) {
    PlannerOptions alone = subsetOf(fast).problem;
    Candidate plan = winner && winner->problem.constraints.devices ==
                                   alone.constraints.devices
                         ? best.chosen
                         : StepPlanner(graph, machine, alone).dataParallel();
    if (plan.fits && !plan.scheduledSeconds && finalists.budgetFor(plan) > 1)
      finalists.simulate(&plan);
    allocations.emplace_back(std::move(plan)).name = "fast devices alone";
  }
  if (winner) {
    best.leftOut =
        leftOutOf(machine, problem.ranks, winner->problem.constraints.devices);
    allocations.emplace_back(withAll).name = kAllDevices;
  }
  best.allocations = std::move(allocations);
  return success();
}

std::string describeLeftOut(const PlanResult &result) {
  if (const std::optional<Candidate> &fewer = result.onFewerDevices)
    return llvm::formatv("gains nothing by its {0} devices: a simulated step "
                         "takes {1:F3} ms, and {2:F3} ms with --ranks {3}",
                         result.chosen.numRanks(),
                         1e3 * result.chosen.seconds(), 1e3 * fewer->seconds(),
                         fewer->numRanks());
  if (result.leftOut.empty())
    return "";
  SmallVector<std::string> groups;
  for (const LeftOut &each : result.leftOut)
    groups.push_back(
        each.devices.size() == 1
            ? llvm::formatv("device {0} ({1})", each.devices[0], each.device)
                  .str()
            : llvm::formatv("devices {0}-{1} ({2})", each.devices.front(),
                            each.devices.back(), each.device)
                  .str());
  std::string text = "leaves out " + llvm::join(groups, " and ") + ": ";
  const Candidate &all = result.allocations.back();
  if (all.fits)
    text += llvm::formatv("with all devices, a simulated step takes {0:F3} ms "
                          "instead of {1:F3} ms",
                          1e3 * all.seconds(), 1e3 * result.chosen.seconds());
  else
    text += "with all devices, no plan fits in memory";
  size_t ranks = size_t(result.chosen.numRanks());
  return llvm::formatv(
      "{0}; the program has {1} rank{2}, and --ranks {3} would "
      "use all devices",
      text, ranks, ranks == 1 ? "" : "s", all.numRanks());
}

} // namespace partita::planner
