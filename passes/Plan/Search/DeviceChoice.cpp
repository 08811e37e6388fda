//===- DeviceChoice.cpp - Leaves out devices that slow the job ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/DeviceChoice.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include <numeric>
#include <set>

using namespace mlir;

namespace partita::planner {
namespace {

/// Operations of all subsets together that are estimated, and that are searched
/// although their estimate promises nothing.
constexpr int64_t kEstimatedOperations = 60000, kSearchedOperations = 3000;
/// Subsets that are searched beyond that because of their estimate.
constexpr int kMostPromising = 2;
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
    if (llvm::binary_search(used, device))
      continue;
    size_t group = cost::placeOf(machine, device).group;
    if (list.empty() || list.back().group != group)
      list.push_back({group, machine.groups[group].kind.name, {}});
    list.back().devices.push_back(device);
  }
  return list;
}

/// Schedules are compared with schedules only.
bool isFaster(const Candidate &a, const Candidate &b) {
  if (!a.fits || !b.fits)
    return a.fits;
  return a.scheduledSeconds && b.scheduledSeconds
             ? *a.scheduledSeconds < *b.scheduledSeconds
             : a.estimate.seconds < b.estimate.seconds;
}

struct Subset {
  std::unique_ptr<StepPlanner> planner;
  /// Data parallel at first, then the best plan.
  Candidate plan;
  /// If nothing but computation took time.
  double leastSeconds = 0;
  bool isFastAlone = false;
};

} // namespace

LogicalResult chooseDevices(FoundPlan &found, const PlannerOptions &problem,
                            bool mayLeaveOut, Finalists &finalists,
                            Trials &trials) {
  const cost::Machine &machine = *found.machine;
  const StepGraph &graph = *found.graph;
  Counts all;
  std::vector<double> speeds;
  int64_t first = 0;
  for (const cost::DeviceGroup &group : machine.groups) {
    all.push_back(std::clamp<int64_t>(problem.ranks - first, 0, group.size()));
    RankCosts alone(graph, cost::selectDevices(machine, first), /*ranks=*/1);
    speeds.push_back(all.back() ? alone.of(0).samplesPerSecond : 0);
    first += group.size();
  }
  Counts fast = all;
  for (auto [count, speed] : llvm::zip(fast, speeds))
    if (kSlack * speed < *llvm::max_element(speeds))
      count = 0;

  int64_t operations = std::max(graph.numOperations, 1);
  std::set<Counts> counts;
  if (mayLeaveOut)
    counts = subsetsOf(
        machine, all, speeds,
        size_t(std::clamp<int64_t>(kEstimatedOperations / operations, 9, 256)));
  counts.insert(fast);
  counts.erase(all);
  counts.erase(Counts(all.size(), 0));

  PlanResult &best = found.result;
  auto mayWin = [&](const Subset &subset) {
    return mayLeaveOut &&
           (!best.chosen.fits ||
            subset.leastSeconds < kSlack * best.chosen.estimate.seconds);
  };
  std::vector<Subset> subsets;
  for (const Counts &each : counts) {
    Subset subset;
    subset.isFastAlone = each == fast;
    subset.leastSeconds =
        double(graph.batch) /
        std::inner_product(each.begin(), each.end(), speeds.begin(), 0.0);
    if (!subset.isFastAlone && !mayWin(subset))
      continue;
    PlannerOptions fewer = problem;
    fewer.constraints.devices = devicesOf(machine, each);
    fewer.ranks = int64_t(fewer.constraints.devices.size());
    subset.planner = std::make_unique<StepPlanner>(graph, machine, fewer);
    subset.plan = subset.planner->dataParallel();
    if (subset.isFastAlone && subset.plan.fits &&
        finalists.budgetFor(best.chosen) > 1)
      trials.simulate(&subset.plan);
    subsets.push_back(std::move(subset));
  }
  llvm::stable_sort(subsets, [](const Subset &a, const Subset &b) {
    return std::pair(!a.plan.fits, a.plan.estimate.seconds) <
           std::pair(!b.plan.fits, b.plan.estimate.seconds);
  });

  Candidate withAll = best.chosen;
  std::vector<Candidate> allocations = best.allocations;
  int64_t budget = kSearchedOperations / operations;
  int promising = kMostPromising;
  for (Subset &subset : subsets) {
    if (mayWin(subset) &&
        (budget-- > 0 ||
         (isFaster(subset.plan, best.chosen) && promising-- > 0))) {
      FailureOr<PlanResult> result =
          finalists.select(*subset.planner, /*saysWhatFits=*/false);
      if (failed(result))
        return failure();
      subset.plan = result->chosen;
      if (isFaster(subset.plan, best.chosen))
        best = std::move(*result);
    }
    if (subset.isFastAlone)
      allocations.emplace_back(subset.plan).name = "fast devices alone";
  }
  if (!best.chosen.setup.devices.empty()) {
    best.leftOut = leftOutOf(machine, problem.ranks, best.chosen.setup.devices);
    allocations.emplace_back(withAll).name = kAllDevices;
  }
  best.allocations = std::move(allocations);
  return failure(trials.foundBug());
}

} // namespace partita::planner
