//===- FollowedPath.h - A path that follows a rename ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_FOLLOWEDPATH_H
#define PARTITA_RUNTIME_IO_FOLLOWEDPATH_H

#include "../base/Descriptor.h"

#include <string>

namespace partita {

/// Holds on to a folder, so that it is found after the user has renamed it or a
/// folder above it. Its old name may by then belong to another run.
class FollowedPath {
public:
  explicit FollowedPath(std::string path);

  /// Returns the new path after a rename, and else the one that was given.
  std::string get() const;
  bool hasMoved() const { return get() != given; }
  /// Returns a path that leads to the folder while this object lives, also for
  /// a child process and across a rename.
  std::string anchor() const;

private:
  const std::string given;
  const Descriptor folder;
  /// This is the path that the kernel told when the folder was opened.
  const std::string openedAs;
};

} // namespace partita

#endif // PARTITA_RUNTIME_IO_FOLLOWEDPATH_H
