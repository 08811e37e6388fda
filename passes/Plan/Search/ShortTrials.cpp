//===- ShortTrials.cpp - Simulates a large step by smaller ones -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/ShortTrials.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "passes/Plan/Search/Log.h"
#include "passes/Plan/Search/RepeatedBlocks.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;

namespace partita::planner {

std::unique_ptr<ShortTrials> ShortTrials::create(ModuleOp trained,
                                                 const SearchOptions &options,
                                                 const Lowering &lowering,
                                                 const cost::Machine &machine) {
  auto namesBlocks = [](StringRef pattern) {
    return llvm::any_of(pattern, llvm::isDigit) || pattern.contains('?');
  };
  if (options.hasRules() || !options.ties ||
      llvm::any_of(options.recompute, namesBlocks))
    return nullptr;
  auto stepOf = [](ModuleOp module) {
    return module.lookupSymbol<func::FuncOp>("step");
  };
  auto sizeOf = [&](ModuleOp module) {
    return int64_t(stepOf(module).front().getOperations().size());
  };
  RepeatedBlocks repeated(stepOf(trained));
  std::unique_ptr<ShortTrials> made(new ShortTrials(machine));
  made->blocks = repeated.count();
  for (Step &step : made->steps) {
    if (step.blocks >= repeated.count() ||
        !(step.module = repeated.keep(step.blocks)))
      return nullptr;
    step.trials = std::make_unique<Trials>(*step.module, options, lowering,
                                           machine, /*isShortened=*/true);
    made->operations += sizeOf(*step.module);
  }
  return 2 * made->operations <= sizeOf(trained) ? std::move(made) : nullptr;
}

Outcome ShortTrials::extrapolate(const Outcome &few, const Outcome &more,
                                 const Candidate &estimated) const {
  double times = double(blocks - steps.back().blocks) /
                 double(steps.back().blocks - steps.front().blocks);
  auto extend = [&](double a, double b) {
    return b + times * std::max(b - a, 0.0);
  };
  // The peak of a short step may lie where no block adds to it. So at least
  // this share of the estimate's transient memory is counted.
  constexpr double kLeastShare = 0.3;
  Outcome made;
  made.fits = true;
  made.hostArenas = more.hostArenas;
  std::vector<int64_t> devices = cost::devicesOfRanks(
      int64_t(more.arenas.size()), estimated.setup.devices);
  for (auto [a, b, device] : llvm::zip(few.arenas, more.arenas, devices)) {
    size_t place = cost::placeOf(machine, device).group;
    double &bytes = made.arenas.emplace_back(extend(a, b));
    for (const GroupLoad &group : estimated.groups)
      if (group.group == place && !estimated.scheduledSeconds)
        bytes = std::max(bytes,
                         group.persistent +
                             kLeastShare * (group.memory - group.persistent));
    made.fits &= bytes <= machine.groups[place].kind.memory;
  }
  if (!made.fits || !few.seconds || !more.seconds)
    return made;
  double seconds = extend(*few.seconds, *more.seconds);
  made.seconds = seconds;
  for (auto [a, b] : llvm::zip(few.utilisation, more.utilisation))
    made.utilisation.push_back(extend(a * *few.seconds, b * *more.seconds) /
                               seconds);
  return made;
}

std::vector<Candidate *>
ShortTrials::simulate(ArrayRef<Candidate *> candidates) {
  std::vector<Candidate> copies(llvm::make_pointee_range(candidates).begin(),
                                llvm::make_pointee_range(candidates).end());
  int known = trials().simulated();
  for (Step &step : steps)
    step.trials->simulate(llvm::to_vector(llvm::make_pointer_range(copies)));
  std::vector<Candidate *> failed;
  for (Candidate *each : candidates) {
    const auto &few = steps.front().trials->outcomeOf(*each),
               &more = steps.back().trials->outcomeOf(*each);
    if (!few || !more) {
      failed.push_back(each);
      continue;
    }
    extrapolate(*few, *more, *each).describe(*each, machine);
    each->isExtrapolated = true;
    if (trials().simulated() > known)
      LLVM_DEBUG(llvm::dbgs() << "trial " << figuresOf(*each) << '\n');
  }
  return failed;
}

} // namespace partita::planner
