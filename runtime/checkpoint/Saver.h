//===- Saver.h - Saving beside training -------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A thread of rank 0 saves the latest snapshot while training goes on, and the
// threads of the other ranks write their shards or send them to it. It also
// saves unasked when the job is about to be killed, as a step may take longer
// than is left. A snapshot in place is saved only on request, while all ranks
// wait.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_CHECKPOINT_SAVER_H
#define PARTITA_RUNTIME_CHECKPOINT_SAVER_H

#include "checkpoint/SharedWriter.h"
#include "checkpoint/Store.h"

#include <condition_variable>
#include <thread>

namespace partita {

class Saver {
public:
  /// Only rank 0 looks at these.
  struct Targets {
    /// May be null.
    CheckpointStore *store;
    /// What all checkpoints of the run say, and the state that it began with.
    CheckpointIndex index;
    /// The directory of --save, or empty.
    std::string folder;
    bool hasLauncher;
    const HostState &host;
    /// False if no other rank is to try to write to the files.
    bool sharesFiles;
    /// Checkpoints keep this beside the optimizer's state. It may be null.
    const HostState *withOptimizer = nullptr;
  };

  Saver(const Program &program, Snapshot snapshot, World &world, Beacon &beacon,
        Targets targets);
  ~Saver();

  /// If so, there is nothing to capture, to restore or to rescue.
  bool savesInPlace() const { return snapshot.isInPlace(); }

  /// Whether `capture` would have to wait for a write.
  bool isBusy() const { return isCheckpointDue; }
  /// Takes a snapshot. All ranks call it, while their streams are idle. Returns
  /// the seconds that it took, without the wait for a write.
  double capture(const RunState &now);
  /// Puts the snapshot back into the arenas; called as `capture` is.
  void restore(const Rank &rank);

  /// Begins to write the snapshot as a checkpoint. A failure is a warning.
  /// In place, the checkpoint is complete on return.
  void startCheckpoint(const RunState &now);
  /// Writes the snapshot to all targets. Returns what went wrong on rank 0, or
  /// "".
  std::string finish(const RunState &now);

  /// How many ranks have written to the last file; on rank 0, after `finish`.
  int writers();

  /// For any thread, when the job has failed: returns when rank 0 has written
  /// the snapshot or cannot.
  void rescue() noexcept;

private:
  using Rescue = SnapshotLink::Rescue;
  static constexpr int kAverage = -1;

  void runWriter();
  void runServer();
  /// Calls `write` on rank 0 while the other ranks wait and serve their arenas.
  void whilePaused(const RunState &now, const std::function<void()> &write);
  void read(int replica, const Tensor &tensor, Range chunk, std::byte *out);
  /// Answers other ranks, and shows that a write advances.
  void advance();
  /// Writes a file of `entries`, which `writer` has announced. Of the replica
  /// kAverage, what `written` has is read from there and not fetched again.
  /// Returns the file's checksum if that was computed, or an empty one.
  FileChecksum writeFileOf(SafetensorsWriter writer,
                           const SharedWriter::File &file,
                           const std::optional<ReplicaFile> &written);
  /// A result has the moving averages in place of their parameters, and is on
  /// the disk when it gets its name, unless it is urgent.
  enum class Purpose { checkpoint, result };
  /// The same for the average of the replicas.
  FileChecksum
  writeTensors(const std::vector<const Tensor *> &tensors,
               const HostState &host, const std::string &path, bool isUrgent,
               Purpose purpose,
               const std::optional<ReplicaFile> &written = std::nullopt);
  FileChecksum writeReplicas(const std::string &path, bool isUrgent);
  /// These two return what went wrong, or "".
  std::string writeCheckpoint(bool isUrgent);
  std::string writeAll(bool isUrgent);
  void writeCheckpointOrWarn();
  void writeUnasked();

  const Program &program;
  Snapshot snapshot;
  World &world;
  SharedWriter shared;
  SnapshotLink link;
  const Targets targets;
  const FollowedPath resultFolder{targets.folder};
  bool sharesFiles;

  /// Held by whoever uses the snapshot, the link or the files.
  std::mutex mutex;
  std::condition_variable changed;
  /// That of the snapshot; absent while the ranks' parts may differ in age.
  std::optional<RunState> state;
  /// The last step that went to all targets.
  std::int64_t savedStep = -1;
  bool isEnding = false;
  std::atomic<bool> isCheckpointDue{false};
  /// Grows as long as a write advances.
  std::atomic<std::int64_t> progress{0};
  std::thread thread;
};

} // namespace partita

#endif // PARTITA_RUNTIME_CHECKPOINT_SAVER_H
