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
//
//===----------------------------------------------------------------------===//

#include "base/Clock.h"
#include "base/HostShare.h"
#include "text/Quantity.h"
#include "train/Callback.h"
#include "train/CheckpointLoading.h"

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

private:
  using Clock = std::chrono::steady_clock;

  /// Returns true if this rank's saver is the one that Job::rescue uses.
  bool rescues() const { return run.isFirst() || !run.job.oneProcess; }
  void takeSnapshot();
  /// Writes --save and the last checkpoint, from the snapshot if there is one.
  /// Returns what went wrong, which is the same on all ranks, or "".
  std::string save();

  /// This is null if there is nowhere to save to, or no memory for a snapshot.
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
  if (!keepsBest)
    state.bestEvalLoss.reset();
  loadCheckpoint(run);
}

/// Returns the ranks of this host that are in the control group `group`. All
/// ranks call this.
static std::int64_t ranksInGroup(World &world, const std::string &group) {
  std::vector<std::int64_t> names(std::size_t(world.size), INT64_MIN);
  names[world.rank] =
      std::int64_t(std::hash<std::string>()(hostName() + ":" + group));
  world.maximum(names.data(), world.size);
  return std::count(names.begin(), names.end(), names[world.rank]);
}

void Checkpointing::onTrainBegin() {
  if (!options.takesSnapshots() || !program.isResumable)
    return;
  RankLog::Doing doing(run.log, Activity::files);
  Keeping keeping = options.snapshots == "shared"  ? Keeping::shared
                    : options.snapshots == "first" ? Keeping::first
                                                   : Keeping::automatic;
  Snapshot snapshot(program, run.rank, run.steps->emitted().ownedShards(),
                    keeping, run.world);
  Beacon *beacon = run.job.beacons[run.world.rank].get();
  std::int64_t needed =
      snapshot.bytes() * (snapshot.isSharded() ? run.job.ranksOnMachine : 1);
  MemoryLimit room = memoryRoom();
  std::int64_t sharers = ranksInGroup(run.world, room.group);
  std::int64_t neededInGroup =
      snapshot.bytes() * (snapshot.isSharded() ? sharers : 1);
  std::string obstacle;
  if (!beacon)
    obstacle =
        "this MPI library lacks MPI_THREAD_MULTIPLE; use one that has it";
  else if (needed >
           kernelBytes("/proc/meminfo", "MemAvailable:").value_or(needed))
    obstacle = "the host of " + program.nameOf(run.world.rank) + " lacks " +
               formatBytes(double(needed)) +
               " of memory for a snapshot; shard the model over more hosts";
  else if (neededInGroup > room.bytes)
    obstacle = "the memory limit of " + program.nameOf(run.world.rank) +
               " leaves " + formatBytes(double(room.bytes)) +
               ", and a snapshot needs " + formatBytes(double(neededInGroup)) +
               "; give the job more (Slurm: --mem), or shard the model over "
               "more hosts";
  obstacle = agreeOnText(run.world, obstacle);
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
                     options.save, !run.job.oneProcess, run.job.hostState,
                     options.sharedFiles != "off"});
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
  bool isStale =
      secondsSince(lastSnapshot) + stepSeconds >=
      std::max(run.sync->traits.snapshotSeconds, snapshotCost / kSnapshotShare);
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
  ++run.closing.snapshots;
  run.closing.snapshotSeconds += secondsSince(before);
}

void Checkpointing::onSettled(double seconds) {
  if (!saver || snapshotState.step == state.step)
    return;
  takeSnapshot();
  // Stopping has cost the overlap between two steps.
  snapshotCost += seconds;
}

void Checkpointing::onPause(const StepControl &due) {
  // An evaluation may have changed the best loss since the snapshot.
  snapshotState = state;
  if (!due.saves || run.signal)
    return;
  checkpointCost = snapshotCost;
  saver->startCheckpoint(state);
  lastCheckpoint = Clock::now();
}

std::string Checkpointing::onFault(const Fault &fault, const Replay &replay) {
  if (!saver)
    return "";
  state = snapshotState;
  if (state.step != fault.step - 1) {
    run.steps->dropLoader();
    run.guard.reset();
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

void Checkpointing::onSave() {
  if (std::string faults = save(); !faults.empty())
    throw AgreedError(faults);
}

std::string Checkpointing::save() {
  const std::string &folder = options.save;
  if (saver) {
    RankLog::Doing doing(run.log, Activity::files);
    if (std::string faults = agreeOnText(run.world, saver->finish(state));
        !faults.empty())
      return faults;
  } else if (!folder.empty()) {
    run.sync->withModel([&] { run.saveParameters(folder); });
  }
  if (run.isLoggingRank() && run.job.checkpoints.store)
    std::printf("checkpoint          written to '%s'\n",
                run.job.checkpoints.store->pathOf(state.step).c_str());
  if (run.isLoggingRank() && !folder.empty())
    std::printf("parameters          written to '%s'\n",
                joinPath(folder, kParametersFile).c_str());
  if (run.isLoggingRank() && saver && saver->writers() > 1)
    std::printf("shards              written by %d ranks\n", saver->writers());
  return "";
}

std::unique_ptr<Callback> partita::makeCheckpointing(RankContext &run) {
  return std::make_unique<Checkpointing>(run);
}
