//===- RunDirectory.h - The files of a run ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A run directory follows these rules:
//
// 1. One launcher uses it at a time (RunDirectory).
// 2. A start that the compiler or the program refuses leaves it as it was
//    (RunStart).
// 3. A run that begins anew first moves what an earlier one has made to
//    earlier/N, and no run replaces another's best weights (RunStart).
// 4. Its result is the best step under --keep-best, and else the newest
//    (findResult). What is exported from that names its step.
// 5. It can be renamed, and a copy of it is another run (DirectoryIdentity).
//
// The program adds that a run continues only itself, and that a resumed one
// names the options that it keeps; see runtime/train/job/Resumption.h.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RUN_RUNDIRECTORY_H
#define PARTITA_TOOLS_LAUNCHER_RUN_RUNDIRECTORY_H

#include "runtime/io/FileLock.h"
#include "runtime/io/FollowedPath.h"
#include "tools/launcher/Run/DirectoryIdentity.h"
#include <memory>
#include <optional>
#include <sys/types.h>

namespace partita::launch {

/// These are the names of what a run directory has by default.
namespace run_files {
inline constexpr char kConfig[] = "config.yaml", kMachine[] = "machine.yaml",
                      kProgram[] = "program", kCheckpoints[] = "checkpoints",
                      kWeights[] = "weights", kBest[] = "best",
                      kMetrics[] = "metrics.jsonl", kStatus[] = "status.json",
                      kReport[] = "report.html", kOnnx[] = "trained.onnx",
                      kAdapter[] = "adapter", kModel[] = "model",
                      kEarlier[] = "earlier", kInputs[] = "inputs",
                      kPrivate[] = ".partita";
/// A kConfig that begins otherwise is the user's.
inline constexpr char kConfigHeading[] =
    "# Written by partita train, which replaces this file at every start.\n";
} // namespace run_files

/// The directory of a run, locked for as long as its launcher or job lives.
class RunDirectory {
public:
  /// Creates and locks it. Throws `Error` if another run holds the lock, or if
  /// the run's outputs would replace files of the user.
  explicit RunDirectory(const std::string &name);
  ~RunDirectory();
  /// Throws `Error` for a mounted bucket that cannot hold a run.
  void requireFitness() const;

  /// A job must stop if the directory is renamed under it, since the paths of
  /// its outputs then lead elsewhere. The second function throws `Error`.
  bool hasMoved() const { return followed->hasMoved(); }
  void requireInPlace() const;
  /// Returns a form of an absolute path that stays in this run, if it lies
  /// there, even if the directory is renamed while the path is in use.
  std::string anchored(const std::string &path) const;

  const DirectoryIdentity &identity() const { return own; }

  /// Absolute.
  const std::string &path() const { return root; }
  std::string pathOf(const std::string &name) const {
    return root + "/" + name;
  }
  /// True if an absolute path lies below the directory.
  bool contains(const std::string &path) const {
    return path.starts_with(root + "/");
  }
  /// Returns the first earlier/N that does not exist.
  std::string nextEarlier() const;
  std::string program() const { return root + "/program/train"; }
  /// The working directory of MPI ranks on this host.
  std::string localRanks() const { return root + "/.partita/ranks"; }
  /// The launcher keeps the scripts that it writes for this host here.
  std::string scripts() const { return root + "/.partita"; }
  /// Exists while a host may have outputs that are newer than those here.
  std::string mirrorMark() const { return root + "/.partita/mirror"; }
  /// Returns the file of a run's JobRecord.
  static std::string jobRecordOf(const std::string &run) {
    return run + "/.partita/job.json";
  }
  /// The descriptor that holds the lock.
  int lock() const { return held->descriptor; }

private:
  std::string root;
  std::unique_ptr<FileLock> held;
  std::optional<FollowedPath> followed;
  DirectoryIdentity own;
};

struct LockHolder {
  std::string host;
  /// This is 0 unless the launcher is a process that this one can see.
  pid_t pid = 0;
};

/// Returns who has locked a run directory, if anybody holds the lock now.
std::optional<LockHolder> findLockHolder(const std::string &run);

/// Returns `prefix` with the first number from 1 that names no file.
std::string firstFree(const std::string &prefix);

/// `path` from the root, without a final slash. Its last name stays, even if it
/// is a link, because readers go by the extension.
std::string absolutePath(const std::string &path);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_RUN_RUNDIRECTORY_H
