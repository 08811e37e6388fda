//===- Finalists.cpp - Compares the best plans by their schedules ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/AutoPlan/Selection/Finalists.h"
#include "dialects/Dist/Interfaces/Refusal.h"
#include "dialects/Dist/Machine/MachineAttribute.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "mlir/IR/Threading.h"
#include "mlir/IR/Verifier.h"
#include "passes/Analysis/Simulator/ProgramCost.h"
#include "passes/Verify/Passes.h"
#include <chrono>
#include <thread>

using namespace mlir;

namespace partita::planner {
namespace {

/// Operations of all finalists together: a count and not a time, so that the
/// same question has the same answer.
constexpr int64_t kMostOperations = 12000;

/// A module on its way through the phases, or the error that stopped it.
struct Lowered {
  OwningOpRef<ModuleOp> module;
  std::string error = {};
  std::optional<Location> location = {};
  /// The error is a conflict with what the user asked for, not a bug.
  bool isRefused = false;

  Lowered clone() const {
    return {module.get().clone(), error, location, isRefused};
  }

  /// Runs passes and keeps their first error; nobody sees other diagnostics.
  void run(function_ref<void(OpPassManager &)> build, bool verifies = false) {
    if (!error.empty())
      return;
    std::thread::id thread = std::this_thread::get_id();
    ScopedDiagnosticHandler handler(
        module->getContext(), [&](Diagnostic &diagnostic) {
          if (std::this_thread::get_id() != thread)
            return failure();
          if (error.empty() &&
              diagnostic.getSeverity() == DiagnosticSeverity::Error) {
            error = diagnostic.str();
            location = diagnostic.getLocation();
            isRefused = dist::isRefusal(diagnostic);
          }
          return success();
        });
    PassManager manager(module->getContext());
    manager.enableVerifier(false);
    build(manager);
    bool isDone = (!verifies || succeeded(mlir::verify(*module))) &&
                  succeeded(manager.run(*module));
    if (!isDone && error.empty())
      error = "a pass failed without a message";
  }

  double arenaBytes() const {
    double most = 0;
    for (auto classOp : module.get().getOps<spmd::ClassOp>())
      most = std::max(most, double(classOp.getArenaBytes().value_or(0)));
    return most;
  }
};

/// Lowers and simulates plans, each of them once.
class Trials {
public:
  Trials(ModuleOp trained, const SearchOptions &options,
         const Lowering &lowering, const cost::Machine &machine)
      : context(trained.getContext()), options(options), lowering(lowering),
        machine(machine), trained(trained),
        step(trained.cloneWithoutRegions()) {
    // The other functions decide nothing and take time.
    Block &body = step->getBodyRegion().emplaceBlock();
    for (mlir::Operation &op : trained.getOps())
      if (auto function = dyn_cast<func::FuncOp>(op);
          !function || function.getName() == "step")
        body.push_back(op.clone());
  }

  /// Sets the scheduled seconds of the candidates that can be lowered and fit.
  void simulate(ArrayRef<Candidate *> candidates) {
    SmallVector<Candidate *> newPlans, newSchedules;
    for (Candidate *each : candidates) {
      auto [it, isNew] = plans.try_emplace({each->grid.get(), each->choice});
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
      each->scheduledSeconds = scheduleOf(*each).seconds;
  }

  /// Checks the contracts of the phases on a plan that has been simulated.
  void verify(const Candidate &candidate) {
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

  /// Reports why the user's options rule a plan out, if they do.
  LogicalResult reportRefusal(const Candidate &candidate) {
    const Lowered &lowered = scheduleOf(candidate).lowered;
    return lowered.isRefused ? emitErrorAt(lowered) << lowered.error
                             : success();
  }

  int simulated() const { return count; }
  bool foundBug() const { return hasBug; }

private:
  struct Schedule {
    Lowered lowered;
    std::optional<double> seconds;
  };
  struct Trial {
    Lowered partitioned;
    /// By bucket size, which changes nothing before the schedule.
    std::map<int64_t, Schedule> schedules;
  };

  Trial &trialOf(const Candidate &candidate) {
    return plans.at({candidate.grid.get(), candidate.choice});
  }
  Schedule &scheduleOf(const Candidate &candidate) {
    return trialOf(candidate).schedules.at(candidate.bucketBytes);
  }

  Lowered apply(const Candidate &candidate, ModuleOp from) const {
    auto given = static_cast<const plan::PlanOptions &>(options);
    given.usePlan(candidate.grid->planOf(candidate.choice));
    Lowered made{from.clone()};
    made.run([&](OpPassManager &manager) { addPlanPasses(manager, given); });
    made.isRefused |= !made.error.empty() && given.hasRules();
    return made;
  }

  Lowered partition(const Candidate &candidate, ModuleOp from) const {
    Lowered made = apply(candidate, from);
    made.run(lowering.partition);
    return made;
  }

  Lowered schedule(const Candidate &candidate, Lowered made) const {
    ModuleOp module = *made.module;
    module->setAttr(dist::kMachineAttr, cost::machineAttr(context, machine));
    if (candidate.bucketBytes > 0)
      module->setAttr(
          dist::kBucketBytesAttr,
          Builder(context).getI64IntegerAttr(candidate.bucketBytes));
    made.run(lowering.schedule);
    return made;
  }

  void measure(const Candidate &candidate) {
    constexpr double kNearlyFull = 0.95;
    auto &[lowered, seconds] = scheduleOf(candidate);
    lowered = schedule(candidate, trialOf(candidate).partitioned.clone());
    double memory = machine.smallest().memory, arena = lowered.arenaBytes();
    // The other functions keep a few variables of their own.
    if (arena > kNearlyFull * memory && arena <= memory)
      lowered = schedule(candidate, partition(candidate, trained));
    if (!lowered.error.empty() || lowered.arenaBytes() > memory ||
        cost::ranksOf(*lowered.module) > machine.devices())
      return;
    cost::Simulation simulation =
        cost::simulate(cost::simulationOf(*lowered.module, machine));
    lowered.error = simulation.error;
    if (simulation.error.empty())
      seconds = simulation.stepSeconds;
  }

  InFlightDiagnostic emitErrorAt(const Lowered &lowered) const {
    return emitError(lowered.location.value_or(UnknownLoc::get(context)));
  }

  void reportBug(const Candidate &candidate, const Lowered &lowered) {
    if (lowered.error.empty() || lowered.isRefused ||
        std::exchange(hasBug, true))
      return;
    InFlightDiagnostic error = emitErrorAt(lowered);
    error << "compiler bug: the candidate '" << candidate.name << "' on "
          << candidate.grid->shape().text()
          << " cannot be compiled: " << lowered.error
          << "; please report it, and pass --search off or --grid meanwhile";
    error.attachNote(UnknownLoc::get(context))
        << "this file reproduces it with --plan:\n"
        << candidate.planText();
  }

  MLIRContext *context;
  const SearchOptions &options;
  const Lowering &lowering;
  const cost::Machine &machine;
  ModuleOp trained;
  OwningOpRef<ModuleOp> step;
  std::map<std::pair<const GridProblem *, search::Choice>, Trial> plans;
  int count = 0;
  bool hasBug = false;
};

/// The plan with the size of buckets that suits it: larger ones share latency,
/// smaller ones leave earlier.
Candidate withBestBuckets(Candidate best, Trials &trials) {
  constexpr double kWorthwhile = 0.995;
  constexpr int64_t kStep = 4, kLeast = 16 << 10, kMost = 256 << 20;
  int64_t size = best.estimate.bucketBytes;
  // Mostly one step in each direction is all that is asked for: both at once.
  Candidate smaller = best, larger = best;
  smaller.bucketBytes = std::max(size / kStep, kLeast);
  larger.bucketBytes = std::min(size * kStep, kMost);
  trials.simulate({&smaller, &larger});
  auto tryBytes = [&](int64_t bytes) {
    Candidate other = best;
    other.bucketBytes = bytes;
    trials.simulate(&other);
    if (!other.scheduledSeconds ||
        *other.scheduledSeconds > kWorthwhile * *best.scheduledSeconds)
      return false;
    best = std::move(other);
    best.estimate = best.grid->estimate(best.choice, bytes);
    return true;
  };
  if (best.bucketBytes)
    tryBytes(0);
  bool isSmaller = false;
  for (int64_t bytes = size / kStep; bytes >= kLeast && tryBytes(bytes);
       bytes /= kStep)
    isSmaller = true;
  for (int64_t bytes = size * kStep;
       !isSmaller && bytes <= kMost && tryBytes(bytes); bytes *= kStep)
    ;
  return best;
}

} // namespace

LogicalResult compareFinalists(ModuleOp trained, const SearchOptions &options,
                               const Lowering &lowering, FoundPlan &found) {
  auto begin = std::chrono::steady_clock::now();
  PlanResult &result = found.result;
  int64_t budget = std::min<int64_t>(
      options.finalists,
      kMostOperations / std::max(found.graph->numOperations, 1));
  if (budget < 2)
    return success();

  std::vector<Candidate *> finalists = {&result.chosen};
  auto add = [&](Candidate &candidate) {
    if (candidate.fits && int64_t(finalists.size()) < budget)
      finalists.push_back(&candidate);
  };
  llvm::for_each(result.baselines, add);
  // Estimates are not so wrong that a plan this much slower could win.
  constexpr double kHopeless = 1.5;
  for (Candidate &other : result.others)
    if (other.estimate.seconds <= kHopeless * result.chosen.estimate.seconds)
      add(other);
  Trials trials(trained, options, lowering, *found.machine);
  trials.simulate(finalists);
  if (trials.foundBug())
    return failure();

  auto secondsOf = [](const Candidate *candidate) {
    return candidate->scheduledSeconds.value_or(HUGE_VAL);
  };
  Candidate best = **llvm::min_element(
      finalists, [&](auto *a, auto *b) { return secondsOf(a) < secondsOf(b); });
  if (!best.scheduledSeconds)
    return trials.reportRefusal(result.chosen);
  if (options.bucketBytes == 0 && options.planFile.empty())
    best = withBestBuckets(best, trials);
  if (const Candidate *simple = result.dataParallel();
      simple && secondsOf(simple) <= best.seconds() * (1 + found.worthwhile))
    best = *simple;
  trials.verify(best);
  result.chosen = std::move(best);
  found.simulated = trials.simulated();
  found.simulatedSeconds =
      std::chrono::duration<double>(std::chrono::steady_clock::now() - begin)
          .count();
  return failure(trials.foundBug());
}

} // namespace partita::planner
