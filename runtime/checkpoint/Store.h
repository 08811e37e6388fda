//===- Store.h - A directory of checkpoints ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A checkpoint is a subdirectory that appears and disappears by one rename, so
// that a process may be killed at any moment. Only rank 0 uses these.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_CHECKPOINT_STORE_H
#define PARTITA_RUNTIME_CHECKPOINT_STORE_H

#include "checkpoint/Index.h"
#include "io/FileLock.h"

#include <functional>

namespace partita {

struct Checkpoint {
  std::string path;
  CheckpointIndex index;
};

struct CheckpointSearch {
  /// The newest whose files match their checksums.
  std::optional<Checkpoint> found;
  /// Newer ones that do not: path and what is wrong.
  std::map<std::string, std::string> damaged;
};

/// Returns the name of the directory of a step's checkpoint.
std::string nameOfStep(std::int64_t step);

/// The paths of the checkpoints in a directory, the newest first.
std::vector<std::string> listCheckpoints(const std::string &folder);

/// `path` is a checkpoint or a directory of them.
CheckpointSearch findCheckpoint(const std::string &path);

/// The directory that a run writes to.
class CheckpointStore {
public:
  /// Creates and locks it, and removes what a killed writer left. `keep` is 0
  /// for all.
  CheckpointStore(std::string path, std::int64_t keep);

  /// Sets damaged checkpoints aside. Throws `Error` if the run would overwrite
  /// or rotate away any that it does not descend from.
  void continueFrom(const CheckpointSearch &search);

  /// Writes the tensor files into a directory, and adds those checksums to the
  /// index that it has computed on the way.
  using TensorWriter =
      std::function<void(const std::string &folder, CheckpointIndex &index)>;

  /// Adds the checkpoint of a step unless it is there, then removes old ones.
  /// An urgent one appears before it is synced, as the process may not live to
  /// see that end.
  void add(CheckpointIndex index, bool isUrgent,
           const TensorWriter &writeTensors);

  /// Writes another checkpoint in place of the one of the same step.
  void replace(CheckpointIndex index, const TensorWriter &writeTensors);

  std::string pathOf(std::int64_t step) const;

private:
  /// Writes a whole checkpoint into the scratch directory.
  void stage(CheckpointIndex &index, const TensorWriter &writeTensors) const;
  /// Where checkpoints are incomplete, coming or going.
  std::string scratch() const;
  void clearScratch() const;

  std::string path;
  std::int64_t keep;
  std::optional<FileLock> lock;
};

} // namespace partita

#endif // PARTITA_RUNTIME_CHECKPOINT_STORE_H
