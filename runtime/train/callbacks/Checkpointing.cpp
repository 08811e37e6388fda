//===- Checkpointing.cpp - Resuming, snapshots and saving -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Updates overlap the backward pass and the next step, so a bad step is noticed
// when some of it has been applied. This callback therefore takes snapshots of
// states that all ranks found good. After a fault it restores the last one and
// repeats the steps up to the fault, which gives the exact state before it.
// Where the host has no room for a second copy, it saves from the arenas while
// all ranks pause, and a fault loses the steps since the last checkpoint.
//
//===----------------------------------------------------------------------===//

#include "base/Averages.h"
#include "base/Clock.h"
#include "checkpoint/ReplicaFile.h"
#include "train/callbacks/CheckpointLoading.h"
#include "train/job/HostMemory.h"
#include "train/loop/Callback.h"

#include <algorithm>

using namespace partita;

namespace {

class Checkpointing final : public Callback {
public:
  using Callback::Callback;

  ~Checkpointing() override {
    if (rescues())
      run.job.setSaver(nullptr);
  }

  void onRunBegin() override;
  void onTrainBegin() override;
  void control(std::int64_t step, StepControl &due) const override;
  void onStepEnd(StepResult &) override;
  StopRequest request(double stepSeconds) const override;
  void onSettled(double seconds) override;
  void onPause(const StepControl &due) override;
  std::string onFault(const Fault &fault, const Replay &replay) override;
  void onSave() override;
  void onSitesLost() override;

private:
  using Clock = std::chrono::steady_clock;

  /// Returns true if this rank's saver is the one that Job::rescue uses.
  bool rescues() const { return run.isFirst() || !run.job.oneProcess; }
  /// Leaves the snapshot in place unless there is room for it. Returns what
  /// keeps the run from saving as it was asked to, or "".
  std::string placeSnapshot(Snapshot &snapshot);
  /// Returns false if the result is a mean that only all replicas together
  /// know.
  bool saverWritesResult() const {
    return !(traits.savesAtSites && hasAverages(program));
  }
  void takeSnapshot();
  void saveAtSites();
  void startCheckpoint();
  /// Calls Saver::finish while the arenas hold what it is to write.
  std::string finish();
  /// Writes --save and the last checkpoint, from the snapshot if there is one.
  /// Returns what went wrong, which is the same on all ranks, or "".
  std::string save();

  const SyncMethod::Traits &traits = run.sync->traits;
  /// This is null if there is nowhere to save to, or something prevents it.
  std::unique_ptr<Saver> saver;
  RunState snapshotState;
  Clock::time_point lastSnapshot, lastCheckpoint;
  /// The last snapshot has cost this many seconds.
  double snapshotCost = 0;
  /// The last checkpoint has taken this long. It is written beside the steps,
  /// but takes the links from them, so all of its time counts.
  double checkpointCost = 0;
};

} // namespace

void Checkpointing::onRunBegin() {
  Job &job = run.job;
  if (!job.checkpoints.resumed)
    return;
  RankLog::Doing doing(run.log, Activity::files);
  bool keepsBest = job.resumption.keepsBest;
  run.world.broadcast(&keepsBest, sizeof(keepsBest), /*root=*/0);
  if (!keepsBest) {
    state.bestValue.reset();
    state.bestStep = state.staleEvaluations = 0;
  }
  loadCheckpoint(run);
}

static bool offloadsTrainedState(const Program &program) {
  for (const Tensor *tensor : changingVariables(program))
    for (std::int64_t offset : tensor->offsets)
      if (offset >= kHostArena)
        return true;
  return false;
}

std::string Checkpointing::placeSnapshot(Snapshot &snapshot) {
  if (options.snapshots == "off") {
    snapshot.leaveInPlace();
    return "";
  }
  bool isDemanded =
      options.snapshots == "shared" || options.snapshots == "first";
  if (isDemanded && traits.savesAtSites)
    return traits.name +
           std::string(" keeps no snapshots; leave out --snapshots");
  std::string reason =
      traits.savesAtSites ? "the outer state of " + std::string(traits.name) +
                                " is in host memory"
      : !isDemanded && offloadsTrainedState(program)
          ? "the state is offloaded"
          : agreeOnText(run.world,
                        findShortage(addUpDemand(run.world, snapshot.bytes()),
                                     "a snapshot"));
  if (reason.empty())
    return "";
  if (isDemanded)
    return reason +
           "; give the job more memory or more hosts, or use --snapshots off";
  snapshot.leaveInPlace();
  if (run.isLoggingRank())
    std::fprintf(stderr,
                 "note: %s, so no snapshot is kept: training pauses while it "
                 "saves, and an error loses %s\n",
                 reason.c_str(),
                 options.checkpoint.empty()
                     ? "the run unless it has --checkpoint"
                     : "the steps since the last checkpoint");
  return "";
}

void Checkpointing::onTrainBegin() {
  if (!options.takesSnapshots())
    return;
  RankLog::Doing doing(run.log, Activity::files);
  Keeping keeping = options.snapshots == "shared"  ? Keeping::shared
                    : options.snapshots == "first" ? Keeping::first
                                                   : Keeping::automatic;
  Snapshot snapshot(program, run.rank, run.steps->emitted().ownedShards(),
                    keeping, run.world);
  Beacon *beacon = run.job.beacons[run.world.rank].get();
  std::string obstacle = agreeOnText(
      run.world,
      beacon
          ? ""
          : "this MPI library lacks MPI_THREAD_MULTIPLE; use one that has it");
  if (obstacle.empty())
    obstacle = placeSnapshot(snapshot);
  if (!obstacle.empty()) {
    if (!options.checkpoint.empty())
      throw AgreedError("--checkpoint: " + obstacle);
    if (run.isFirst())
      std::fprintf(
          stderr, "warning: nothing will be saved after an error, because %s\n",
          obstacle.c_str());
    return;
  }
  run.snapshotBytes = snapshot.bytes();
  saver = std::make_unique<Saver>(
      program, std::move(snapshot), run.world, *beacon,
      Saver::Targets{run.job.checkpoints.store.get(), run.job.index,
                     saverWritesResult() ? options.save : "",
                     !run.job.oneProcess, run.job.hostState,
                     options.sharedFiles != "off", &run.job.referenceState});
  if (rescues())
    run.job.setSaver(saver.get());
  takeSnapshot();
  lastCheckpoint = lastSnapshot;
}

void Checkpointing::control(std::int64_t step, StepControl &due) const {
  // No vote precedes the first step.
  due.pauses |= saver && step == plan->first + 1;
  due.saves = step != plan->last && (due.agreed == StopRequest::checkpoint ||
                                     isDue(step, options.checkpointSteps));
}

void Checkpointing::onStepEnd(StepResult &) {
  if (saver && saver->isBusy())
    checkpointCost = snapshotCost + secondsSince(lastCheckpoint);
}

StopRequest Checkpointing::request(double stepSeconds) const {
  // Snapshots between checkpoints take at most this share of the time.
  constexpr double kSnapshotShare = 0.01;
  if (!run.isFirst() || !saver || saver->isBusy())
    return StopRequest::none;
  if (!options.checkpoint.empty() && options.checkpointSteps == 0 &&
      secondsSince(lastCheckpoint) + stepSeconds >=
          options.secondsBetweenCheckpoints(checkpointCost))
    return StopRequest::checkpoint;
  // Load balancing needs these pauses even where nothing is copied.
  bool isStale =
      secondsSince(lastSnapshot) + stepSeconds >=
      std::max(traits.snapshotSeconds, snapshotCost / kSnapshotShare);
  return isStale ? StopRequest::snapshot : StopRequest::none;
}

void Checkpointing::takeSnapshot() {
  Clock::time_point before = Clock::now();
  run.waitFor(Activity::files, [this] {
    run.sync->shareCounters(state);
    snapshotCost = saver->capture(state);
  });
  snapshotState = state;
  lastSnapshot = Clock::now();
  run.closing.snapshots += !saver->savesInPlace();
  run.closing.snapshotSeconds += secondsSince(before);
}

void Checkpointing::onSettled(double seconds) {
  if (!saver || snapshotState.step == state.step)
    return;
  takeSnapshot();
  // Stopping has cost the overlap between two steps.
  snapshotCost += seconds;
}

void Checkpointing::saveAtSites() {
  if (!traits.savesAtSites)
    return;
  run.steps->emitted().gather();
  run.steps->finishStreams();
  run.sync->saveAtSites(state);
}

void Checkpointing::startCheckpoint() {
  saveAtSites();
  run.sync->withCheckpointed([this] { saver->startCheckpoint(state); });
  run.sync->pruneSites(state);
}

void Checkpointing::onPause(const StepControl &due) {
  // An evaluation may have changed the best value since the snapshot.
  snapshotState = state;
  if (!due.saves || run.signal || run.stopsEarly() || run.isEndedByCaller())
    return;
  Clock::time_point before = Clock::now();
  run.waitFor(Activity::files, [this] { startCheckpoint(); });
  checkpointCost = snapshotCost + secondsSince(before);
  lastCheckpoint = Clock::now();
}

std::string Checkpointing::onFault(const Fault &fault, const Replay &replay) {
  if (!saver)
    return "";
  if (saver->savesInPlace() && state.step != fault.step - 1)
    return "; nothing more is saved, because the run keeps no snapshot (see "
           "--snapshots)";
  state = snapshotState;
  if (state.step != fault.step - 1) {
    run.steps->dropLoader();
    run.guard.reset();
    run.assumptions.reset();
    {
      RankLog::Doing doing(run.log, Activity::files);
      saver->restore(run.rank);
    }
    run.steps->refresh();
    replay(fault.step - 1);
    // The steps can fail this time, for instance if the data has gone.
    if (run.fault)
      state = snapshotState;
    else
      takeSnapshot();
  }
  if (state.step <= plan->first)
    return "";
  std::string faults = save();
  return faults.empty() ? "; the state after step " +
                              std::to_string(state.step) + " is saved"
                        : "; " + faults;
}

void Checkpointing::onSitesLost() {
  RankLog::Doing doing(run.log, Activity::files);
  run.steps->finishStreams();
  std::int64_t hasFault = run.fault || run.guard.first();
  run.job.sites->site->maximum(&hasFault, 1);
  if (hasFault || options.checkpoint.empty())
    return;
  run.steps->emitted().gather();
  run.steps->finishStreams();
  run.sync->rescue(state);
}

void Checkpointing::onSave() {
  if (std::string faults = save(); !faults.empty())
    throw AgreedError(faults);
}

std::string Checkpointing::finish() {
  if (!traits.savesAtSites)
    return saver->finish(state);
  // The mean of the replicas takes an exchange, which a job that has been told
  // to stop may not live to see.
  if (run.signal)
    startCheckpoint();
  saveAtSites();
  std::string faults;
  if (run.signal && options.save.empty())
    run.sync->withCheckpointed([&] { faults = saver->finish(state); });
  else
    run.sync->withModel([&] { faults = saver->finish(state); });
  run.sync->pruneSites(state);
  return faults;
}

std::string Checkpointing::save() {
  const std::string &folder = options.save;
  if (saver) {
    RankLog::Doing doing(run.log, Activity::files);
    if (std::string faults = agreeOnText(run.world, finish()); !faults.empty())
      return faults;
  }
  if (!folder.empty() && !(saver && saverWritesResult()))
    run.withModel([&] { run.saveParameters(folder); });
  if (run.isFirst() && (!folder.empty() || run.job.checkpoints.store))
    run.job.savedStep = state.step;
  if (run.isLoggingRank() && run.job.checkpoints.store)
    std::printf("checkpoint          written to '%s'\n",
                run.job.checkpoints.store->pathOf(state.step).c_str());
  if (run.isLoggingRank() && !folder.empty())
    std::printf("parameters          written to '%s'%s\n",
                joinPath(folder, kParametersFile).c_str(),
                hasAverages(program) ? ", as their moving average" : "");
  if (run.isLoggingRank() && saver && saver->writers() > 1)
    std::printf("shards              written by %d ranks\n", saver->writers());
  return "";
}

std::unique_ptr<Callback> partita::makeCheckpointing(RankContext &run) {
  return std::make_unique<Checkpointing>(run);
}
