//===- HostFolder.h - A run's working directory on a host -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// On each host, a run has a working directory that only its user may enter. It
// is named ID-HOST, after the run's id and the host, because hosts may share
// their home directories. Its file .owner holds the run's mark: the id on one
// line, and HOST:PATH of the run directory on the next.
//
// The run directory records the path of each working directory. But it may have
// been copied from anywhere, so a recorded path is used only if the mark there
// names this run.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_HOSTS_HOSTFOLDER_H
#define PARTITA_TOOLS_LAUNCHER_HOSTS_HOSTFOLDER_H

#include "tools/launcher/Run/DirectoryIdentity.h"

namespace partita::launch {

/// Makes the shell scripts that find a run's working directory on one host.
class HostFolder {
public:
  /// `root` is --remote-dir, or "" for its default. `recorded` is the path that
  /// the record of an earlier job has, or "".
  HostFolder(const DirectoryIdentity &run, std::string host,
             const std::string &root, std::string recorded);

  /// Returns a script that enters the working directory, creates it if there is
  /// none, and prints its path. After a failure the script prints the reason.
  std::string entering() const;
  /// Returns a script that enters the recorded directory and prints its path,
  /// unless that directory is gone or belongs to another run.
  std::string visiting() const;
  /// Returns a script for a run that was copied from another, its original. The
  /// script copies the original's DiLoCo state into the current directory,
  /// unless that has its own.
  std::string inheritingSites() const;

  /// Returns a command that fails unless the present directory is the run's.
  static std::string requiringOwner(const DirectoryIdentity &run);

private:
  std::string preamble() const;

  const DirectoryIdentity &run;
  /// `root` is already quoted for the shell, and the other two are not.
  const std::string host, root, recorded;
  const bool isRootNamed;
};

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_HOSTS_HOSTFOLDER_H
