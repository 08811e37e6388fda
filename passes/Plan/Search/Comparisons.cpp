//===- Comparisons.cpp - The plans that reports set beside the winner -----===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/Comparisons.h"
#include "passes/Plan/Search/DeviceChoice.h"
#include "passes/Plan/Search/Log.h"
#include "passes/Plan/Search/SplitSearch.h"
#include "passes/Plan/Search/UsualLayouts.h"

namespace partita::planner {

std::optional<Candidate> answer(Queue &queue, const Query &query,
                                double share) {
  if (const Candidate *best =
          share > 0 ? queue.run(query, share) : queue.bestOf(query))
    return *best;
  if (std::optional<Candidate> estimate = queue.bestEstimateOf(query))
    return estimate;
  return queue.leanestOf(query);
}

/// If there is a plan, appends it to `rows` under `name`.
static void addRow(std::vector<Candidate> &rows, std::optional<Candidate> plan,
                   llvm::StringRef name) {
  if (plan)
    rows.emplace_back(std::move(*plan)).name = name;
}

PlanResult resultOf(Queue &queue, const Candidate &chosen) {
  const DeviceSet &devices = queue.devicesOf(chosen);
  PlanResult result;
  result.chosen = chosen;
  result.lowerBound = devices.leastSeconds;
  result.grids = devices.grids;
  addRow(result.baselines,
         answer(queue, Query::on(devices, kDataParallelKinds), 0),
         "data parallel");
  result.isShortOfMemory = devices.isShortOfMemory;
  return result;
}

void addAllocations(Queue &queue, const DeviceSet &all, mlir::func::FuncOp step,
                    PlanResult &result) {
  if (result.chosen.stages.empty()) {
    for (PlanKind kind : {PlanKind::equalShares, PlanKind::dataSheetShares})
      if (auto plan = answer(queue, Query::on(all, kindsOf(kind)), 0))
        result.allocations.push_back(std::move(*plan));
    if (std::optional<PlannerOptions> fast = fastDevicesOf(queue, all);
        fast && all.options.ordersDevices) {
      const DeviceSet *known = queue.find(fast->constraints.devices);
      const DeviceSet &alone =
          known ? *known : addPlans(queue, *fast, step, Listing::dataParallel);
      addRow(
          result.allocations,
          answer(queue, Query::on(alone),
                 known && result.chosen.hasPassed() ? 0 : Tuning::kSideBudget),
          "fast devices alone");
    }
  }
  if (result.onAllDevices)
    addRow(result.allocations, result.onAllDevices, "all devices");
}

/// Adds to `result.byHand` the fastest trial of each kind of plan that users
/// write by hand when memory is short.
static void addPlansByHand(const Queue &queue, PlanResult &result) {
  std::array<const Candidate *, 3> best = {};
  constexpr std::array kNames = {"FSDP", "HSDP", "tensor parallel"};
  for (const TrialTable::Row &row : queue.table.rows) {
    const auto &layout = row.grid->shape().layout;
    bool isSharded = row.isDataParallel() && row.setup.zero == 3,
         isTensorParallel =
             row.stages.empty() && layout && layout->tp > 1 && layout->cp == 1;
    if (!row.counts() || row.deviceSet != result.chosen.deviceSet ||
        !(isSharded || isTensorParallel))
      continue;
    const Candidate *&known = best[isSharded ? row.setup.zeroGroup > 0 : 2];
    if (!known || row.seconds() < known->seconds())
      known = &row;
  }
  for (auto [plan, name] : llvm::zip(best, kNames))
    if (plan)
      addRow(result.byHand, *plan, name);
}

/// If a plan seems to beat the chosen one, but its figures are extrapolated
/// from fewer blocks, tries it with all blocks. Such plans often turn out
/// slower or too large.
static void confirmRivals(Queue &queue, const Candidate &chosen) {
  for (int round = 0; round < Tuning::kMostRounds / 2; ++round) {
    const Candidate *best = queue.bestOf(Query::on(queue.devicesOf(chosen)));
    if (!best || !best->isExtrapolated || chosen.isExtrapolated ||
        best->seconds() >= chosen.seconds())
      return;
    Candidate whole = *best;
    queue.table.confirm(whole);
  }
}

void addBaselines(Queue &queue, PlanResult &result) {
  const DeviceSet &devices = queue.devicesOf(result.chosen);
  constexpr PlanKinds kModel = kindsOf(PlanKind::modelParallel),
                      kStages = kindsOf(PlanKind::pipeline),
                      kUniform =
                          kDataParallelKinds | kModel |
                          kindsOf(PlanKind::uniformGrid, PlanKind::layout);
  std::optional<PlanKinds> rivals;
  if (!result.chosen.stages.empty())
    rivals = kKindsWithoutStages;
  else if (queue.bestOf(Query::on(devices, kStages)))
    rivals = kStages;
  auto search = [&](PlanKinds kinds, double share) {
    Query query = Query::on(devices, kinds);
    query.horizon = Tuning::kHopeless * result.chosen.seconds();
    queue.run(query, share);
  };
  // A trial for one row may belong in another, so all trials come first.
  for (PlanKinds kinds : {kDataParallelKinds, kModel, kUniform})
    search(kinds, Tuning::kSideBudget);
  // Users read this row as the gain of pipelining, so the best plan without
  // stages is searched for with a whole budget.
  if (rivals)
    search(*rivals, rivals == kStages ? Tuning::kSideBudget : 1);
  confirmRivals(queue, result.chosen);

  auto ask = [&](PlanKinds kinds) {
    return answer(queue, Query::on(devices, kinds), 0);
  };
  if (rivals)
    (rivals == kStages ? result.withStages : result.withoutStages) =
        ask(*rivals);
  result.baselines.clear();
  addRow(result.baselines, ask(kDataParallelKinds), "data parallel");
  addRow(result.baselines, ask(kModel), "model parallel");
  addRow(result.baselines, ask(kUniform), "best uniform grid");
  if (result.isShortOfMemory)
    addPlansByHand(queue, result);
}

/// True if all layers shard the samples alone, whatever the sync methods are.
static bool splitsOnlySamples(const Candidate &plan) {
  // A layout leaves each layer one split, which `dataParallel` then returns.
  if (const auto &layout = plan.grid->shape().layout;
      layout && !layout->isDataParallel())
    return false;
  search::Choice plain = plan.grid->dataParallel();
  return plan.stages.empty() && plan.choice.size() == plain.size() &&
         std::equal(plain.begin(),
                    plain.begin() + plan.grid->step().numDecisions,
                    plan.choice.begin());
}

void addBestDataParallel(Queue &queue, PlanResult &result) {
  const Candidate *plain = result.dataParallel();
  if (!plain || !plain->fits)
    return;
  // ZeRO replaces the sync methods, so they are chosen for a plan without it.
  const Candidate *base = plain;
  for (const TrialTable::Row &row : queue.table.rows)
    if (row.counts() && row.deviceSet == plain->deviceSet &&
        row.isDataParallel() && row.setup.zeroStage() < base->setup.zeroStage())
      base = &row;
  Candidate best = *plain, tuned = *base;
  tuned.choice = searchSyncMethods(
      {base->kind, base->grid, base->choice, base->bucketBytes});
  if (tuned.choice != base->choice && base->setup.zeroStage() == 0) {
    tuned.kind = PlanKind::solved;
    tuned.name = "data parallel, best sync methods";
    tuned.estimate = tuned.grid->estimate(tuned.choice, tuned.bucketBytes);
    if (plain->isSimulated())
      queue.table.simulate(tuned);
    else if (tuned.seconds() < best.seconds())
      best = tuned;
  }
  for (const TrialTable::Row &row : queue.table.rows)
    if (row.counts() && row.deviceSet == plain->deviceSet &&
        row.seconds() < best.seconds() && splitsOnlySamples(row))
      best = row;
  best.kind = plain->kind;
  best.name = "best data parallel";
  result.baselines.insert(result.baselines.begin() + 1, std::move(best));
}

void addUsualLayout(Queue &queue, const DeviceSet &all, mlir::func::FuncOp step,
                    PlanResult &result) {
  auto isLayout = [&](const Candidate &plan) {
    return plan.scheduledSeconds && !flagsOf(plan).empty();
  };
  if (isLayout(result.chosen)) {
    result.usualLayout = result.chosen;
    return;
  }
  // A layout with --ranks takes the first devices of the machine.
  const std::set<int64_t> counts = {all.options.ranks,
                                    result.chosen.numRanks()};
  for (int64_t ranks : counts) {
    PlannerOptions options = all.options;
    options.ranks = ranks;
    options.keepsToLayouts = true;
    options.ordersDevices = false;
    queue.run(Query::on(addPlans(queue, options, step, Listing::everything)),
              2 * Tuning::kSideBudget);
  }
  for (const TrialTable::Row &row : queue.table.rows)
    if (row.counts() && counts.count(row.numRanks()) && isLayout(row) &&
        (!result.usualLayout || row.seconds() < result.usualLayout->seconds()))
      result.usualLayout = row;
}

std::vector<TrialRow> listTrials(const Queue &queue) {
  std::vector<TrialRow> list;
  for (const TrialTable::Row &row : queue.table.rows) {
    if (!row.isNew || row.arenas.empty() || row.groups.empty())
      continue;
    const GroupLoad &fullest = *llvm::max_element(
        row.groups, [](auto &a, auto &b) { return a.memory < b.memory; });
    list.push_back({row.name, row.gridText(), settingsOf(row),
                    row.scheduledSeconds, row.estimate.seconds,
                    queue.devicesOf(row).leastSeconds, fullest.memory,
                    fullest.persistent});
  }
  return list;
}

} // namespace partita::planner
