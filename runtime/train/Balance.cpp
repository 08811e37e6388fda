//===- Balance.cpp - Whether ranks finish their work together -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/Balance.h"

#include "base/Clock.h"
#include "base/HostShare.h"
#include "base/StepBatches.h"
#include "text/Quantity.h"
#include "train/Callback.h"

#include <algorithm>
#include <cmath>
#include <cstring>
#include <utility>

using namespace partita;

/// Grows with the part of a sample's work that falls to a rank, as its shards
/// of the input (domain) and of the parameters (model) do.
static double sizeOfShards(const Program &program, Tile input, int rank) {
  double parameters = 1;
  for (const Variable &variable : program.variables)
    if (variable.role == Role::parameter || variable.role == Role::frozen)
      parameters += double(tileOf(program, variable.tensor, rank).elements());
  input.size[0] = 1;
  return parameters * double(std::max<std::int64_t>(input.elements(), 1));
}

static int deviceOfRank(const Program &program, int rank) {
  return std::size_t(rank) < program.devices.size() ? program.devices[rank]
                                                    : rank;
}

/// Every sample passes all stages, so ranks divide the samples by their work.
static std::vector<RankLoad> loadsOfStages(const Program &program) {
  std::vector<RankLoad> loads(program.workers());
  auto workOf = [&](int rank) {
    return program.work.empty() ? 1 : program.work[program.classOfRank[rank]];
  };
  double all = 0;
  for (int rank = 0; rank < program.workers(); ++rank)
    all += workOf(rank);
  for (int rank = 0; rank < program.workers(); ++rank) {
    loads[rank].device = deviceOfRank(program, rank);
    loads[rank].samples =
        double(program.globalBatch) * workOf(rank) / std::max(all, 1.0);
    loads[rank].microSteps = batchesPerStep(program, rank);
  }
  return loads;
}

std::vector<RankLoad> partita::plannedLoads(const Program &program) {
  if (!program.placement.empty())
    return loadsOfStages(program);
  auto input = std::find_if(
      program.inputs.begin(), program.inputs.end(), [](const Input &each) {
        return !each.onlyPredicts && !each.tensor.dims.empty();
      });
  if (input == program.inputs.end())
    return {};
  Tensor last = lastInput(program, input - program.inputs.begin());
  std::vector<RankLoad> loads(program.workers());
  // The ranks of each batch shard, with the sizes of their other shards.
  std::map<Dims, std::vector<std::pair<int, double>>> teams;
  for (int rank = 0; rank < program.workers(); ++rank) {
    Tile each = tileOf(program, input->tensor, rank);
    Tile rest = tileOf(program, last, rank);
    std::int64_t trips = batchesPerStep(program, rank) - 1;
    RankLoad &load = loads[rank];
    load.device = deviceOfRank(program, rank);
    load.samples = double(trips * each.size[0] + rest.size[0]);
    load.microSteps = trips + 1;
    teams[{each.start[0], each.size[0], rest.start[0], rest.size[0]}].push_back(
        {rank, sizeOfShards(program, each, rank)});
  }
  for (const auto &[shard, team] : teams) {
    double all = 0;
    for (auto [rank, size] : team)
      all += size;
    for (auto [rank, size] : team)
      loads[rank].samples *= size / all;
  }
  return loads;
}

/// The compute time of the slowest rank if shares followed the measured speeds.
/// With `areWhole`, whole samples stay whole.
static double balancedSeconds(const std::vector<RankLoad> &loads,
                              bool areWhole) {
  std::vector<double> speeds;
  double samples = 0, together = 0;
  for (const RankLoad &load : loads) {
    if (load.samples <= 0 || load.computeSeconds <= 0)
      continue;
    together += speeds.emplace_back(load.samples / load.computeSeconds);
    samples += load.samples;
    areWhole &= load.samples == std::floor(load.samples);
  }
  if (speeds.empty())
    return INFINITY;
  double seconds = samples / together;
  auto samplesWithin = [&](double limit) {
    double sum = 0;
    for (double speed : speeds)
      sum += std::floor(speed * limit);
    return sum;
  };
  while (areWhole && samplesWithin(seconds) < samples)
    seconds *= 1.005;
  return seconds;
}

std::string partita::describeImbalance(const std::vector<RankLoad> &loads,
                                       double stepSeconds, std::int64_t steps,
                                       bool hasStages) {
  // Smaller differences come and go with what else the hosts do.
  constexpr double kLeastShare = 0.1, kLeastSeconds = 1;
  constexpr std::int64_t kFewestSteps = 3;
  if (loads.size() < 2 || steps < kFewestSteps)
    return "";
  auto [fast, slow] = std::minmax_element(
      loads.begin(), loads.end(), [](const RankLoad &a, const RankLoad &b) {
        return a.computeSeconds < b.computeSeconds;
      });
  double lost = slow->computeSeconds - balancedSeconds(loads, !hasStages);
  if (lost < kLeastShare * stepSeconds || lost * double(steps) < kLeastSeconds)
    return "";
  auto describe = [&](auto load) {
    return "rank " + std::to_string(load - loads.begin()) + " (" + load->host +
           ") computes " + formatSeconds(load->computeSeconds) + " for " +
           (hasStages ? "the work of " : "") + formatValue(load->samples) +
           " samples";
  };
  return "the ranks are out of balance: in a step, " + describe(slow) +
         ", while " + describe(fast) + " and then waits. " +
         (hasStages ? "Stages" : "Shares") +
         " that follow their speeds would save about " +
         formatDecimals(100 * lost / stepSeconds, 0) + " % of the time";
}

namespace {

class Balance final : public Callback {
public:
  using Callback::Callback;

  void onStepEnd(StepResult &result) override {
    // Libraries prepare their kernels in the first step.
    if (steps == 1 && !std::exchange(isWarm, true)) {
      steps = 0;
      wall = computing = 0;
    }
    ++steps;
    wall += secondsSince(result.start);
    computing += std::max(result.computeSeconds, 0.0);
  }

  void onPause(const StepControl &) override {
    if (steps >= 2 * checkedSteps)
      check();
  }

  void onTrainEnd() override { check(); }

private:
  /// Gathers the ranks' loads, and warns once if they are out of balance.
  void check();

  std::int64_t steps = 0, checkedSteps = 4;
  bool isWarm = false, hasWarned = false;
  double wall = 0, computing = 0;
};

} // namespace

void Balance::check() {
  RankLog::Doing doing(run.log, Activity::ranks);
  checkedSteps = steps;
  struct Figures {
    double computing;
    std::int64_t snapshotBytes, resumedBytes;
  } figures{computing, run.snapshotBytes, run.resumedBytes};
  std::string mine(reinterpret_cast<const char *>(&figures), sizeof(figures));
  mine += hostName();
  auto all = run.world.gather(mine.data(), mine.size());
  if (all.empty() || steps == 0)
    return;
  std::vector<RankLoad> &loads = run.closing.loads = plannedLoads(program);
  for (std::size_t rank = 0; rank < loads.size(); ++rank) {
    const auto *bytes = reinterpret_cast<const char *>(all[rank].data());
    std::memcpy(&figures, bytes, sizeof(figures));
    loads[rank].computeSeconds = figures.computing / double(steps);
    loads[rank].snapshotBytes = figures.snapshotBytes;
    loads[rank].resumedBytes = figures.resumedBytes;
    loads[rank].host.assign(bytes + sizeof(figures), bytes + all[rank].size());
  }
  std::string verdict = describeImbalance(loads, wall / double(steps), steps,
                                          !program.placement.empty());
  if (verdict.empty() || !run.isLoggingRank() || std::exchange(hasWarned, true))
    return;
  run.progress->finish();
  std::string advice =
      options.metrics.empty()
          ? "run with --metrics FILE, and give partita train or compile "
            "--speeds FILE"
          : "once this run has ended or was stopped, give partita train or "
            "compile --speeds " +
                options.metrics;
  std::fprintf(stderr,
               "warning: %s. To plan for them, %s; checkpoints stay valid\n",
               verdict.c_str(), advice.c_str());
}

std::unique_ptr<Callback> partita::makeBalance(RankContext &run) {
  return std::make_unique<Balance>(run);
}
