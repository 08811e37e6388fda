//===- Launcher.h - Ways to start the ranks of a program --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_LAUNCH_LAUNCHER_H
#define PARTITA_TOOLS_LIB_LAUNCH_LAUNCHER_H

#include "tools/lib/Launch/RunDirectory.h"
#include "tools/lib/Launch/Training.h"

namespace partita::launch {

/// Functions throw `Error`, or `Interrupted` while no rank runs.
class Launcher {
public:
  virtual ~Launcher() = default;

  /// The hosts that have not been lost.
  virtual HostList hosts() const { return {}; }
  /// The best --cpu-arch that all hosts run.
  virtual std::string cpuArch() { return "native"; }
  /// Runs the program of the run directory and returns its exit code. Passes on
  /// a signal. Afterwards no rank is left, and the outputs are on this host.
  virtual int run(const HostList &placement, Flags flags) = 0;
  /// Removes what a finished run has left on hosts.
  virtual void cleanUp() {}
};

/// Both make sure that every rank will find its input files.
std::unique_ptr<Launcher> makeThreadLauncher(const Training &training,
                                             const RunDirectory &run);
std::unique_ptr<Launcher> makeMpiLauncher(const Training &training,
                                          const RunDirectory &run);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LIB_LAUNCH_LAUNCHER_H
