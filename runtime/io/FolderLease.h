//===- FolderLease.h - One writer for a shared folder ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A lock on a folder holds only among the processes of one host if the folder
// is in a bucket or on NFS. So the holder also keeps a file
// .lease-SCOPE-HOLDER-COUNT there, which names its host, and replaces it by the
// next count every few seconds. The count is in the name because buckets
// overwrite no object and cache contents, but list a folder as it is.
//
// A newcomer watches the files that it finds. If a new one appears, the holder
// is alive. If none does until the lease expires, the holder was killed, and
// the newcomer removes its file. No clocks are compared. SCOPE stands for the
// kernel and the mount. Within one scope the lock itself shows that the holder
// is gone, so a restart on the same host does not wait.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_FOLDERLEASE_H
#define PARTITA_RUNTIME_IO_FOLDERLEASE_H

#include "FileLock.h"
#include "FollowedPath.h"

#include <condition_variable>
#include <filesystem>
#include <mutex>
#include <thread>
#include <vector>

namespace partita {

class FolderLease {
public:
  struct Times {
    double renewalSeconds = 4, expirySeconds = 20;
  };

  /// Creates the folder, and waits out the lease of a holder that is gone.
  /// Throws an `Error` with the text `refusal` if the holder is alive.
  FolderLease(const std::string &folder, std::string refusal, Times times);
  FolderLease(const FolderLease &) = delete;
  FolderLease &operator=(const FolderLease &) = delete;
  ~FolderLease();

  /// Returns the path of the folder, which follows a rename.
  std::string folder() const { return path.get(); }
  /// Throws the refusal if another process has taken over the folder, because
  /// this one has stood still for longer than the lease lasts.
  void check();

private:
  using Files = std::vector<std::filesystem::path>;

  /// Lists the files of all other holders.
  Files listOthers() const;
  void awaitOthers() const;
  /// Writes the next file, and removes the last.
  void renew();
  void withdraw();
  bool isTakenOver() const;

  const FollowedPath path;
  const std::string refusal;
  const Times times;
  const FileLock lock;
  /// The names of this holder's files begin with both of these.
  const std::string scope, holder;
  std::string current;
  long renewals = 0;
  std::mutex mutex;
  std::condition_variable ending;
  bool isEnding = false;
  std::thread renewer;
};

} // namespace partita

#endif // PARTITA_RUNTIME_IO_FOLDERLEASE_H
