//===- Comparisons.h - What reports set beside the winner -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Finds the plans that reports compare with the chosen one.
//
// Each row of a report is a query to the search's queue, such as "the best plan
// without pipeline stages on these devices". Often an earlier *trial*, which
// lowers and simulates a plan, already answers it. Otherwise the search
// continues for just these plans, with a small budget of trials. If a row still
// has no trial, its figures are estimates, and reports mark them as such.
//
// Below, `all` is the set of all devices that the search may use.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_COMPARISONS_H
#define PARTITA_PASSES_PLAN_SEARCH_COMPARISONS_H

#include "passes/Plan/Search/Queue.h"

namespace partita::planner {

/// Spends `share` of the search's budget on further trials for a query, and
/// returns its best plan. If no trial fits, returns the best untried plan that
/// is expected to fit, or else the plan that comes closest to fitting.
std::optional<Candidate> answer(Queue &queue, const Query &query, double share);

/// Returns a result for `chosen`, with data parallelism on the same devices as
/// its only baseline.
PlanResult resultOf(Queue &queue, const Candidate &chosen);

/// Fills `result.allocations` with the other ways to use unequal devices.
void addAllocations(Queue &queue, const DeviceSet &all, mlir::func::FuncOp step,
                    PlanResult &result);

/// Fills in the comparisons that only `partita plan` shows: `baselines`,
/// `byHand`, and `withStages` or `withoutStages`.
void addBaselines(Queue &queue, PlanResult &result);
/// Adds the baseline that is data parallel with the best sync method for each
/// parameter. Call it last, since no other query should find its trial.
void addBestDataParallel(Queue &queue, PlanResult &result);
/// Sets `result.usualLayout` to a plan that --layout can express: the chosen
/// one if possible, and otherwise the fastest.
void addUsualLayout(Queue &queue, const DeviceSet &all, mlir::func::FuncOp step,
                    PlanResult &result);

/// Returns one row for each plan that a trial has lowered, in the order of the
/// trials.
std::vector<TrialRow> listTrials(const Queue &queue);

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_SEARCH_COMPARISONS_H
