//===- OpenMpi.h - The Open MPI of this host --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_JOBS_OPENMPI_H
#define PARTITA_TOOLS_LAUNCHER_JOBS_OPENMPI_H

#include "tools/launcher/Jobs/Process.h"
#include <cstdint>

namespace partita::launch {

/// The Open MPI that programs are linked with. Version 5 has another launcher
/// than version 4, with other names for the daemon and for its parameters.
class OpenMpi {
public:
  /// Throws an `Error` if there is none.
  OpenMpi();

  enum Parameter : uint8_t {
    loginCommand,
    daemonCommand,
    noTreeSpawn,
    keepHostNames,
    daemonInterfaces,
    allocations,
    launcher
  };
  /// Returns the options of mpirun that set a parameter of its daemons.
  Words option(Parameter parameter, const std::string &value) const;

  /// Another host runs `starter` in place of mpirun, which may be a wrapper.
  std::string mpirun, starter, daemon;
  /// These are the directories of its plugins, messages and settings.
  std::string plugins, messages, settings;

  bool hasPrrte = false;
};

/// Returns the path of a program that --hosts needs here, or throws an `Error`
/// that names its Debian package.
std::string requireTool(const std::string &name, const std::string &package);

/// Without the first, mpirun would put its own folders first on the ranks'
/// paths.
constexpr const char *kUsualMpirunOptions[] = {
    "--noprefix", "--allow-run-as-root", "--oversubscribe", "--bind-to",
    "none"};

/// Returns the words of an mpirun for a job on this host alone, up to the hosts
/// and their number of processes, or none if there is no mpirun.
Words localMpirun();

/// Returns the words that start a program several times on this host, or none
/// if there is no mpirun.
Words mpirunOnThisHost(int64_t processes);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_JOBS_OPENMPI_H
