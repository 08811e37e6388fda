//===- Staging.h - What hosts get a copy of ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_HOSTS_STAGING_H
#define PARTITA_TOOLS_LAUNCHER_HOSTS_STAGING_H

#include "tools/launcher/Hosts/Connection.h"
#include "tools/launcher/Hosts/InputFiles.h"

namespace partita::launch {

/// Hosts share no file system. Each gets the program in its working directory,
/// and the inputs and weights that it lacks. Functions throw `Error`.
class Staging {
public:
  /// The paths in `flags` are absolute.
  Staging(const Training &training, const RunDirectory &run, Flags flags)
      : training(training), directory(run), flags(std::move(flags)) {}

  /// Runs --prepare, and refuses an input that is neither here nor on the host.
  void checkInputs(Connection &host) const;
  void copyProgram(Connection &host) const;
  void copyInputs(Connection &host, const Flags &current);
  void copyWeights(Connection &host, const HostSlots &slots) const;
  /// Lets a replica on this machine keep its state beside the checkpoints.
  /// On another host, the copy of a run starts from the state of its original.
  void linkSiteState(Connection &host, const Flags &current) const;
  /// Points the inputs among `given` to their copies, where a host has one.
  void useCopies(Flags &given) const;

private:
  void copyInput(Connection &host, const Flag &flag);
  bool staysAtSites(const Flag &flag) const;

  const Training &training;
  const RunDirectory &directory;
  Flags flags;
  /// Inputs that some host has a copy of, by their path in working directories.
  Flags copied;
  std::optional<DataPlaces> places;
  bool hasAskedForPlaces = false;
};

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_HOSTS_STAGING_H
