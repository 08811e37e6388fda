//===- RunDirectory.h - The files of a run ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_LAUNCH_RUNDIRECTORY_H
#define PARTITA_TOOLS_LIB_LAUNCH_RUNDIRECTORY_H

#include "runtime/io/FileLock.h"
#include <memory>

namespace partita::launch {

/// The directory of a run, locked for as long as its launcher or job lives.
class RunDirectory {
public:
  /// Creates and locks it. Throws `Error` if another run holds the lock.
  explicit RunDirectory(const std::string &name);

  /// Absolute.
  const std::string &path() const { return root; }
  std::string program() const { return root + "/program/train"; }
  /// The working directory of MPI ranks on this host.
  std::string localRanks() const { return root + "/.partita/ranks"; }
  /// The launcher keeps the scripts that it writes for this host here.
  std::string scripts() const { return root + "/.partita"; }
  /// Exists while a host may have outputs that are newer than those here.
  std::string mirrorMark() const { return root + "/.partita/mirror"; }
  /// The descriptor that holds the lock.
  int lock() const { return held->descriptor; }

private:
  std::string root;
  std::unique_ptr<FileLock> held;
};

/// `path` from the root, without a final slash. Its last name stays, even if it
/// is a link, because readers go by the extension.
std::string absolutePath(const std::string &path);

/// Whether an output, such as /dev/stdout, cannot be replaced or read back.
bool isDevice(const std::string &path);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LIB_LAUNCH_RUNDIRECTORY_H
