//===- Dependencies.h - The files that programs need ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_HOSTS_DEPENDENCIES_H
#define PARTITA_TOOLS_LAUNCHER_HOSTS_DEPENDENCIES_H

#include "tools/launcher/Jobs/OpenMpi.h"
#include <cstdint>
#include <map>

namespace partita::launch {

/// The files of this host without which some programs do not run, except the
/// GPU driver. Functions throw `Error`.
class Dependencies {
public:
  struct File {
    std::string path, sha256 = {};
    uint64_t bytes = 0;
  };

  /// Starts with rsync, and with the programs and plugins of Open MPI.
  explicit Dependencies(const OpenMpi &mpi);
  void addLibrariesOf(const std::string &program);

  /// The keys are paths in a host's working directory, below kShipped. They
  /// begin with bin, lib, glibc, or openmpi, pmix, prte, share and etc for Open
  /// MPI.
  const std::map<std::string, File> &files() const { return found; }
  /// The dynamic loader of this host has this path.
  const std::string &loader() const { return loaderPath; }

private:
  /// Adds what the dynamic loader would load for these files. Of two libraries
  /// with one name the first stays, unless the second `replaces` it.
  void resolve(const Words &binaries, bool replaces = false);
  void addLibrary(const std::string &name, const std::string &path,
                  bool replaces = false);
  /// Adds the files of `directory` whose names have this start and end.
  Words addMatching(const std::string &place, const std::string &directory,
                    const std::string &start, const std::string &end);
  void hashNewFiles();

  std::map<std::string, File> found;
  std::string loaderPath;
};

constexpr char kShipped[] = "shipped";

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_HOSTS_DEPENDENCIES_H
