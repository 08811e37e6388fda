//===- KernelChoice.cpp - the routes and engines of a run -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/start/KernelChoice.h"

#include "base/HostShare.h"
#include "base/Notes.h"
#include "io/Json.h"
#include "train/loop/RankContext.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>
#include <sstream>

using namespace partita;

namespace {

/// The search for the engine of one call on one platform.
struct EngineSearch {
  /// Takes in what all ranks have found for the choice `next`.
  void learn(const EngineTrial &trial, bool wantsFastest) {
    // The library's favourite stays unless another is clearly faster.
    constexpr double kClearlyFaster = 0.97;
    const bool wasKept = std::exchange(isKept, false);
    const bool isNew = wasKept || seen.insert(trial.engine).second;
    if (!trial.fault.empty() && fault.empty())
      fault =
          trial.fault + (trial.engine.empty() ? "" : ", with " + trial.engine);
    if (isNew && trial.fault.empty() &&
        (!best || trial.seconds < kClearlyFaster * winner.seconds)) {
      best = next;
      winner = trial;
    }
    next = wasKept ? 0 : next + 1;
    isDone = !isNew || next == kMostEngineChoices ||
             (best && (wasKept || !wantsFastest));
  }

  int next = 0;
  /// True while `next` is the choice of the checkpoint.
  bool isKept = false, isDone = false;
  std::optional<int> best;
  EngineTrial winner;
  std::string fault;
  std::set<std::string> seen;
};

class KernelChooser {
public:
  KernelChooser(RankContext &run, const TargetChecks &target)
      : run(run), target(target), arena{run.arena.data(), run.arena.size()},
        who(run.program.nameOf(run.world.rank) + " on " + hostName() + ": "),
        platform(target.platform ? target.platform(*run.device) + ": " : "") {}

  /// These two return true if anything is not the default.
  bool checkRoutes();
  bool checkEngines();
  void applyEngines();

private:
  /// Runs trials on all ranks, which fail together.
  void together(const std::function<void()> &trials);
  /// Tries the next engine of each search, and returns the results of all
  /// ranks by platform and call.
  std::map<std::string, EngineTrial> tryNextEngines();

  RankContext &run;
  const TargetChecks &target;
  const DeviceRange arena;
  const std::string who, platform;
  std::map<std::string, EngineSearch> searches;
};

} // namespace

void KernelChooser::together(const std::function<void()> &trials) {
  std::string complaint;
  try {
    RankLog::Doing doing(run.log, Activity::files);
    run.compute->sync();
    trials();
  } catch (const JobEnded &) {
    throw;
  } catch (const GpuError &) {
    // After a crash, this process can no longer use its GPU.
    throw;
  } catch (const Error &error) {
    complaint = who + error.what();
  }
  complaint = agreeOnText(run.world, complaint);
  if (!complaint.empty())
    throw AgreedError("self-check: " + complaint);
}

bool KernelChooser::checkRoutes() {
  // What takes the place of a faulty route is checked too.
  for (bool isReplaced = false;; isReplaced = true) {
    std::map<Route, std::string> faults;
    together([&] {
      if (target.faultyRoutes)
        faults = target.faultyRoutes(*run.compute, arena);
      else if (target.kernels)
        target.kernels(*run.compute, arena);
    });
    RouteSet faulty;
    for (const RouteInfo &each : kRoutes) {
      auto own = faults.find(each.route);
      const std::string why =
          agreeOnText(run.world, own == faults.end() ? "" : who + own->second);
      faulty[std::size_t(each.route)] = !why.empty();
      if (!why.empty() && run.isFirst())
        noteFallback(each.route, why + ". A slower route takes its place");
    }
    if (faulty.none())
      return isReplaced;
    avoidRoutes(faulty);
  }
}

std::map<std::string, EngineTrial> KernelChooser::tryNextEngines() {
  auto choiceOf = [&](const std::string &call) -> std::optional<int> {
    const EngineSearch &search = searches[platform + call];
    return search.isDone ? std::nullopt : std::optional(search.next);
  };
  std::string own;
  together([&] {
    for (const EngineTrial &each : target.engines(*run.compute, arena, choiceOf,
                                                  run.job.options.autotune))
      own += dumpJson(Json{platform + each.call, each.engine,
                           each.fault.empty() ? "" : who + each.fault,
                           each.seconds}) +
             "\n";
  });
  std::istringstream lines(
      agreeOnText(run.world, concatenateTexts(run.world, own)));
  std::map<std::string, EngineTrial> trials;
  for (std::string line; std::getline(lines, line);) {
    const Json row = Json::parse(line);
    EngineTrial &trial = trials[row[0].get<std::string>()];
    trial.engine = row[1].get<std::string>();
    if (trial.fault.empty())
      trial.fault = row[2].get<std::string>();
    trial.seconds += row[3].get<double>();
  }
  return trials;
}

bool KernelChooser::checkEngines() {
  const Options &options = run.job.options;
  for (const auto &[key, choice] : run.state.engines) {
    searches[key].next = choice;
    searches[key].isKept = true;
  }
  for (auto trials = tryNextEngines(); !trials.empty();
       trials = tryNextEngines())
    for (const auto &[key, trial] : trials)
      searches[key].learn(trial, options.autotune);

  int tried = 0, replaced = 0;
  for (const auto &[key, search] : searches) {
    if (!search.isDone)
      continue;
    if (!search.best)
      throw AgreedError("self-check: " + search.fault +
                        ", and no other engine is right; try another device, "
                        "or other versions of " +
                        target.libraries());
    if (!search.fault.empty() && run.isFirst())
      noteFallback(key.find("convolution") != std::string::npos
                       ? Route::convCudnn
                       : Route::matmul,
                   search.fault + ". It runs on " + search.winner.engine);
    if (options.autotune || !search.fault.empty())
      run.state.engines[key] = *search.best;
    ++tried;
    replaced += *search.best != 0 ? 1 : 0;
  }
  if (options.autotune && run.isFirst() && !options.quiet)
    std::printf("autotuned           %d of %d matmuls and convolutions take "
                "another engine than the default\n",
                replaced, tried);
  return replaced > 0;
}

void KernelChooser::applyEngines() {
  std::map<std::string, int> choices;
  for (const auto &[key, choice] : run.state.engines)
    if (key.starts_with(platform))
      choices[key.substr(platform.size())] = choice;
  if (!choices.empty())
    chooseEngines(std::move(choices));
}

void partita::chooseKernels(RankContext &run, const TargetChecks &target) {
  KernelChooser chooser(run, target);
  if (run.job.options.checkKernels || run.job.options.autotune) {
    RankLog::Doing doing(run.log, Activity::ranks);
    onRouteTaken() = [&job = run.job, rank = run.world.rank] {
      job.faults.suspect(rank, Cause::route, avoidableTakenRoute());
    };
    bool isReplaced = chooser.checkRoutes();
    isReplaced |= target.engines && chooser.checkEngines();
    onRouteTaken() = nullptr;
    run.job.faults.acquit(run.world.rank);
    if (run.isFirst())
      run.job.findings["kernels"] = isReplaced ? "replaced" : "right";
  }
  chooser.applyEngines();
}
