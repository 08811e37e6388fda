//===- Trials.cpp - Lowers and simulates plans ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/AutoPlan/Selection/Trials.h"
#include "dialects/Dist/Machine/MachineAttribute.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "mlir/IR/Threading.h"
#include "passes/Analysis/Simulator/ProgramCost.h"
#include "passes/Verify/Passes.h"
#include "llvm/ADT/ScopeExit.h"
#include "llvm/Support/FileSystem.h"
#include <chrono>

using namespace mlir;

namespace partita::planner {

/// Adds the lifetime of the result to `seconds`.
static auto stopwatch(double &seconds) {
  using Clock = std::chrono::steady_clock;
  return llvm::make_scope_exit([&seconds, begin = Clock::now()] {
    seconds += std::chrono::duration<double>(Clock::now() - begin).count();
  });
}

/// Writes a plan into a new temporary file, and sets `path` to it.
static std::error_code writeTemporary(StringRef text,
                                      SmallVectorImpl<char> &path) {
  int descriptor = -1;
  if (std::error_code error = llvm::sys::fs::createTemporaryFile(
          "partita-bug", "json", descriptor, path))
    return error;
  llvm::raw_fd_ostream os(descriptor, /*shouldClose=*/true);
  os << text;
  os.close();
  std::error_code error = os.error();
  os.clear_error();
  return error;
}

Trials::Trials(ModuleOp trained, const SearchOptions &options,
               const Lowering &lowering, const cost::Machine &machine)
    : context(trained.getContext()), options(options), lowering(lowering),
      machine(machine), trained(trained) {}

void Trials::simulate(ArrayRef<Candidate *> candidates) {
  auto watch = stopwatch(elapsed);
  if (!step) {
    // The other functions decide nothing and take time.
    step = trained.cloneWithoutRegions();
    Block &body = step->getBodyRegion().emplaceBlock();
    for (mlir::Operation &op : trained.getOps())
      if (auto function = dyn_cast<func::FuncOp>(op);
          !function || function.getName() == "step")
        body.push_back(op.clone());
  }
  SmallVector<Candidate *> newPlans, newSchedules;
  for (Candidate *each : candidates) {
    auto [it, isNew] =
        plans.try_emplace(plan::planAsJson(withoutBuckets(*each)));
    if (isNew)
      newPlans.push_back(each);
    if (it->second.schedules.try_emplace(each->bucketBytes).second)
      newSchedules.push_back(each);
  }
  parallelForEach(context, newPlans, [&](Candidate *each) {
    trialOf(*each).partitioned = partition(*each, *step);
  });
  parallelForEach(context, newSchedules,
                  [&](Candidate *each) { measure(*each); });
  count += int(newSchedules.size());
  for (Candidate *each : newSchedules) {
    reportBug(*each, scheduleOf(*each).lowered);
    if (options.verifiesAll && scheduleOf(*each).seconds)
      verify(*each);
  }
  for (Candidate *each : candidates)
    describe(*each);
}

bool Trials::knows(const Candidate &candidate) const {
  auto trial = plans.find(plan::planAsJson(withoutBuckets(candidate)));
  return trial != plans.end() &&
         trial->second.schedules.count(candidate.bucketBytes);
}

void Trials::verify(const Candidate &candidate) {
  Lowered planned = apply(candidate, *step);
  std::pair<Lowered *, std::unique_ptr<Pass>> checks[] = {
      {&scheduleOf(candidate).lowered, createVerifySchedule()},
      {&trialOf(candidate).partitioned, createVerifyPartition()},
      {&planned, createVerifyPlan()}};
  parallelForEach(context, checks, [](auto &check) {
    auto add = [&](OpPassManager &manager) {
      manager.addPass(std::move(check.second));
    };
    check.first->run(add, /*verifies=*/true);
  });
  for (const auto &check : llvm::reverse(checks))
    reportBug(candidate, *check.first);
}

void Trials::reportRefusal(const Candidate &candidate) {
  const Lowered &lowered = scheduleOf(candidate).lowered;
  emitErrorAt(lowered) << lowered.error;
}

bool Trials::isInLockstep(const Candidate &candidate) {
  auto steps = dist::MicroStepsAttr::of(*scheduleOf(candidate).lowered.module);
  return steps && llvm::all_equal(steps.getTrips().asArrayRef());
}

Lowered Trials::apply(const Candidate &candidate, ModuleOp from) const {
  auto given = static_cast<const plan::PlanOptions &>(options);
  given.usePlan(withoutBuckets(candidate));
  Lowered made{from.clone()};
  made.run([&](OpPassManager &manager) {
    addPlanPassesFor(*made.module, manager, given);
  });
  made.isRefused |=
      !made.error.empty() && (given.hasRules() || given.placesShards() ||
                              candidate.setup.changesAlgorithm());
  return made;
}

Lowered Trials::partition(const Candidate &candidate, ModuleOp from) const {
  Lowered made = apply(candidate, from);
  made.run(lowering.partition);
  return made;
}

Lowered Trials::schedule(const Candidate &candidate, Lowered made) const {
  ModuleOp module = *made.module;
  module->setAttr(dist::kMachineAttr, cost::machineAttr(context, machine));
  if (candidate.bucketBytes > 0)
    module->setAttr(dist::kBucketBytesAttr,
                    Builder(context).getI64IntegerAttr(candidate.bucketBytes));
  made.run(lowering.schedule);
  // The simulator takes scheduled functions only.
  for (auto classOp : module.getOps<spmd::ClassOp>())
    if (made.error.empty() && !classOp.getArenaBytes())
      made.error = "the schedule pipeline has left a class unscheduled";
  return made;
}

void Trials::measure(const Candidate &candidate) {
  constexpr double kNearlyFull = 0.95;
  Schedule &made = scheduleOf(candidate);
  Lowered &lowered = made.lowered;
  lowered = schedule(candidate, trialOf(candidate).partitioned.clone());
  auto fits = [&](double share) {
    return lowered.error.empty() &&
           cost::overflowsOf(*lowered.module, machine, share).empty();
  };
  // The other functions keep a few variables of their own.
  if (fits(1) && !fits(kNearlyFull))
    lowered = schedule(candidate, partition(candidate, trained));
  int64_t ranks = cost::ranksOf(*lowered.module);
  if (!fits(1) || ranks > machine.devices())
    return;
  std::vector<cost::SimClass> classes =
      cost::simulationOf(*lowered.module, machine, options.jitter);
  cost::Simulation simulation = cost::simulate(classes);
  lowered.error = simulation.error;
  if (!simulation.error.empty())
    return;
  made.seconds = simulation.stepSeconds;
  made.utilisation.resize(size_t(ranks));
  for (auto [each, share] : llvm::zip(classes, simulation.utilisation))
    for (int64_t rank : each.members)
      made.utilisation[size_t(rank)] = share;
}

void Trials::describe(Candidate &candidate) {
  Schedule &made = scheduleOf(candidate);
  candidate.scheduledSeconds = made.seconds;
  if (!made.lowered.error.empty())
    return;
  ModuleOp module = *made.lowered.module;
  candidate.fits = cost::overflowsOf(module, machine).empty();
  std::vector<double> arenas(size_t(cost::ranksOf(module)));
  for (auto classOp : module.getOps<spmd::ClassOp>())
    for (int64_t rank : classOp.getRanks())
      arenas[size_t(rank)] = double(classOp.getArenaBytes().value_or(0));
  size_t first = 0;
  for (GroupLoad &group : candidate.groups) {
    auto ofGroup = [&](ArrayRef<double> byRank) {
      return byRank.slice(first, size_t(group.ranks));
    };
    group.memory = *llvm::max_element(ofGroup(arenas));
    if (made.seconds) {
      group.idle = 0;
      for (double share : ofGroup(made.utilisation))
        group.idle += std::max(0.0, 1 - share) / double(group.ranks);
    }
    first += size_t(group.ranks);
  }
}

InFlightDiagnostic Trials::emitErrorAt(const Lowered &lowered) const {
  return emitError(lowered.location.value_or(UnknownLoc::get(context)));
}

void Trials::reportBug(const Candidate &candidate, const Lowered &lowered) {
  if (lowered.error.empty() || lowered.isRefused || std::exchange(hasBug, true))
    return;
  InFlightDiagnostic error = emitErrorAt(lowered);
  error << "compiler bug: the candidate '" << candidate.name << "' on "
        << candidate.grid->shape().text()
        << " cannot be compiled: " << lowered.error
        << "; please report it, and pass --search off or --grid meanwhile";
  Diagnostic &note = error.attachNote(UnknownLoc::get(context));
  SmallString<128> path;
  if (std::error_code failure = writeTemporary(candidate.planText(), path))
    note << "the plan that reproduces it cannot be written: "
         << failure.message() << "; set TMPDIR to a writable directory";
  else
    note << "the same options with --search off --plan " << path
         << " reproduce it";
}

} // namespace partita::planner
