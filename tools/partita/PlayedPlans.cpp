//===- PlayedPlans.cpp - Plans compared by their schedules ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "PlayedPlans.h"
#include "Diagnostics.h"
#include "dialects/Dist/IR/DistDialect.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "mlir/IR/Threading.h"
#include "mlir/Pass/PassManager.h"
#include "passes/Analysis/Cost/ProgramCost.h"
#include "passes/Analysis/Cost/Simulator.h"
#include "passes/Verify/Passes.h"
#include <chrono>

using namespace mlir;
using namespace partita;
using namespace partita::driver;
using planner::Candidate;

namespace {

/// Operations of all plans that are played together: a number and not a time,
/// so that the same question has the same answer.
constexpr int64_t kMostOperations = 12000;

class Player {
public:
  Player(const ModelOptions &options, ModuleOp trained, const FoundPlan &found)
      : options(options), trained(trained), step(trained.clone()) {
    this->options.machine = *found.machine;
    this->options.pipeline.checks = false;
    // What is not trained with decides nothing and takes time.
    for (auto function :
         llvm::make_early_inc_range(step->getOps<func::FuncOp>()))
      if (function.getName() != "step")
        function.erase();
  }

  /// Notes the step of a plan's scheduled program; nothing where it cannot be
  /// scheduled or does not fit.
  void play(Candidate &candidate) {
    auto [it, isNew] = known.try_emplace(candidate.planText());
    if (isNew)
      it->second = secondsOf(candidate);
    candidate.scheduledSeconds = it->second;
  }

  /// The same for several plans, on as many cores as there are.
  void playAll(llvm::ArrayRef<Candidate *> candidates) {
    std::map<std::string, OwningOpRef<ModuleOp>> made;
    std::map<std::string, Candidate *> different;
    for (Candidate *candidate : candidates) {
      if (known.count(candidate->planText()))
        continue;
      different.try_emplace(candidate->planText(), candidate);
      std::string text = candidate->grid->planText(candidate->choice);
      if (!partitioned.count(text))
        made.try_emplace(std::move(text));
    }
    MLIRContext *context = step->getContext();
    context->enableMultithreading();
    parallelForEach(context, made, [&](auto &entry) {
      entry.second = partition(entry.first, *step);
    });
    partitioned.merge(made);
    parallelForEach(context, different, [&](auto &entry) {
      entry.second->scheduledSeconds = secondsOf(*entry.second);
    });
    context->disableMultithreading();
    for (const auto &[text, candidate] : different)
      known.try_emplace(text, candidate->scheduledSeconds);
    // Others have the same plans.
    for (Candidate *candidate : candidates)
      play(*candidate);
  }

  /// Plans that differ.
  int played() const { return int(known.size()); }

  /// Whether the compiler will take a plan that has been played, which says
  /// nothing about the contracts of its phases.
  bool accepts(const Candidate &candidate) {
    ModelOptions checked = options;
    checked.pipeline.checks = true;
    usePlan(candidate.grid->planText(candidate.choice), checked.pipeline);
    ModuleOp programs = partitionedFor(candidate);
    // Each thread has a module of its own.
    OwningOpRef<ModuleOp> planned(step->clone()), scheduled(programs.clone());
    const std::function<bool()> checks[] = {
        [&] { return run(checked, *planned, {Phase::plan}); },
        [&] {
          PassManager manager(programs.getContext());
          manager.addPass(createVerifyPartition());
          return succeeded(manager.run(programs));
        },
        [&] { return schedule(checked, candidate, *scheduled); }};
    MLIRContext *context = step->getContext();
    llvm::raw_null_ostream nowhere;
    DiagnosticPrinter silent(context, /*showRemarks=*/false, nowhere);
    context->enableMultithreading();
    bool isAccepted = succeeded(failableParallelForEach(
        context, checks, [](const auto &check) { return success(check()); }));
    context->disableMultithreading();
    return isAccepted;
  }

private:
  /// The programs of all classes; plans that differ in the size of buckets
  /// differ in their schedule only.
  ModuleOp partitionedFor(const Candidate &candidate) {
    std::string text = candidate.grid->planText(candidate.choice);
    auto it = partitioned.find(text);
    if (it == partitioned.end())
      it = partitioned.emplace(text, partition(text, *step)).first;
    return it->second.get();
  }

  std::optional<double> secondsOf(const Candidate &candidate) {
    ModuleOp programs = partitionedFor(candidate);
    if (!programs)
      return std::nullopt;
    OwningOpRef<ModuleOp> module(programs.clone());
    if (!schedule(options, candidate, *module))
      return std::nullopt;
    if (isNearlyFull(*module)) {
      // Other functions keep variables of their own.
      OwningOpRef<ModuleOp> whole =
          partition(candidate.grid->planText(candidate.choice), trained);
      if (!whole || !schedule(options, candidate, *whole))
        return std::nullopt;
    }
    cost::Simulation simulation =
        cost::simulate(cost::simulationOf(*module, *options.machine));
    if (!simulation.error.empty())
      return std::nullopt;
    return simulation.stepSeconds;
  }

  bool run(const ModelOptions &own, ModuleOp module,
           std::initializer_list<Phase> phases) const {
    llvm::raw_null_ostream nowhere;
    DiagnosticPrinter silent(module->getContext(), /*showRemarks=*/false,
                             nowhere);
    return llvm::all_of(phases, [&](Phase phase) {
      return succeeded(runPhase(own, module, phase, nowhere));
    });
  }

  /// The programs of all classes under a plan; null where there are none.
  OwningOpRef<ModuleOp> partition(const std::string &planText,
                                  ModuleOp from) const {
    ModelOptions own = options;
    usePlan(planText, own.pipeline);
    OwningOpRef<ModuleOp> module(from.clone());
    if (!run(own, *module, {Phase::plan, Phase::spmd}))
      return nullptr;
    return module;
  }

  bool schedule(const ModelOptions &own, const Candidate &candidate,
                ModuleOp module) const {
    if (candidate.bucketBytes > 0)
      module->setAttr(dist::kBucketBytesAttr,
                      OpBuilder(module->getContext())
                          .getI64IntegerAttr(candidate.bucketBytes));
    return run(own, module, {Phase::schedule});
  }

  /// Whether arenas take so much of the memory that a few variables more might
  /// not fit.
  bool isNearlyFull(ModuleOp module) const {
    constexpr double kNearly = 0.95;
    return llvm::any_of(
        module.getOps<spmd::ClassOp>(), [&](spmd::ClassOp classOp) {
          return llvm::any_of(
              options.machine->groups, [&](const cost::DeviceGroup &group) {
                return double(classOp.getArenaBytes().value_or(0)) >
                       kNearly * group.kind.memory;
              });
        });
  }

  ModelOptions options;
  ModuleOp trained;
  OwningOpRef<ModuleOp> step;
  std::map<std::string, std::optional<double>> known;
  /// By plan without a size of buckets.
  std::map<std::string, OwningOpRef<ModuleOp>> partitioned;
};

bool isFaster(const Candidate *a, const Candidate *b) {
  if (!a->scheduledSeconds || !b->scheduledSeconds)
    return a->scheduledSeconds.has_value() && !b->scheduledSeconds.has_value();
  return *a->scheduledSeconds < *b->scheduledSeconds;
}

/// The plan with the size of buckets that suits it: larger ones share latency,
/// smaller ones leave earlier.
Candidate withBestBuckets(Candidate best, Player &player) {
  constexpr double kWorthwhile = 0.995;
  constexpr int64_t kStep = 4, kLeast = 16 << 10, kMost = 256 << 20;
  int64_t size = best.estimate.bucketBytes;
  // Mostly one step in each direction is all that is asked for: both at once.
  Candidate smaller = best, larger = best;
  smaller.bucketBytes = std::max(size / kStep, kLeast);
  larger.bucketBytes = std::min(size * kStep, kMost);
  player.playAll({&smaller, &larger});
  auto tryBytes = [&](int64_t bytes) {
    Candidate other = best;
    other.bucketBytes = bytes;
    player.play(other);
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

void partita::driver::playPlans(const ModelOptions &options, ModuleOp trained,
                                int most, FoundPlan &found) {
  auto begin = std::chrono::steady_clock::now();
  planner::PlanResult &result = found.result;
  int64_t budget = std::min<int64_t>(
      most, kMostOperations / std::max<int64_t>(found.graph->numOperations, 1));
  if (budget < 2)
    return;
  Player player(options, trained, found);
  // The chosen one, what it must not be slower than, then other grids.
  std::vector<Candidate *> finalists = {&result.chosen};
  auto add = [&](Candidate &candidate) {
    if (candidate.grid && candidate.fits && int64_t(finalists.size()) < budget)
      finalists.push_back(&candidate);
  };
  llvm::for_each(result.baselines, add);
  // Samples over all ranks may have been chosen as good enough. Estimates are
  // not so wrong that what seems to take longer than this would win.
  constexpr double kHopeless = 1.5;
  for (Candidate &other : result.others)
    if (other.estimate.seconds <= kHopeless * result.chosen.estimate.seconds)
      add(other);
  player.playAll(finalists);
  bool choosesBuckets =
      options.pipeline.bucketBytes == 0 && options.pipeline.planFile.empty();
  for (bool isAccepted = false; !isAccepted;) {
    Candidate *first = *llvm::min_element(finalists, isFaster);
    if (!first->scheduledSeconds)
      return;
    Candidate best =
        choosesBuckets ? withBestBuckets(*first, player) : Candidate(*first);
    // Samples over all ranks are simpler.
    for (Candidate *each : finalists)
      if (each == result.dataParallel() && each->scheduledSeconds &&
          *each->scheduledSeconds <=
              *best.scheduledSeconds * (1 + found.worthwhile)) {
        first = each;
        best = *each;
      }
    isAccepted = player.accepts(best);
    if (isAccepted)
      result.chosen = std::move(best);
    else
      first->scheduledSeconds.reset();
  }
  found.played = player.played();
  found.playedSeconds =
      std::chrono::duration<double>(std::chrono::steady_clock::now() - begin)
          .count();
}
