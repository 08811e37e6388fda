//===- InputFiles.h - The files of an input that are read -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A folder that is named as an input may also hold a .env, a .git or a thesis.
// Hosts get only what the program reads. That is given by patterns and not by a
// list of this host's files, so that rsync also finds a shard that only the
// other host has.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_HOSTS_INPUTFILES_H
#define PARTITA_TOOLS_LAUNCHER_HOSTS_INPUTFILES_H

#include "runtime/data/DataOptions.h"
#include "tools/launcher/Run/Flags.h"
#include <filesystem>

namespace partita::launch {

class InputFiles {
public:
  /// The paths of `flag` and of the `run` directory are absolute. Of a folder
  /// of data, these are the files at the `places` that the program's readers
  /// have found, or without those all files in the readers' formats.
  InputFiles(const Flag &flag, const std::string &run,
             const std::optional<DataPlaces> &places = std::nullopt);

  /// Returns the options with which rsync sees only these files.
  CommandLine::Words filters() const;
  double bytes() const;

private:
  /// The first rule that matches an entry decides, and without one it is left
  /// out. A pattern with a slash at its start matches the path in the folder,
  /// and any other matches the name. Only ** matches slashes.
  struct Rule {
    bool takes;
    std::string pattern;
    bool isForFolders = false;
  };

  void addSamples(const std::optional<DataPlaces> &places);
  void addWeights();
  void addCheckpoints();
  bool takes(const std::filesystem::directory_entry &entry) const;

  const std::filesystem::path root;
  /// There are none for an input that is a file.
  std::vector<Rule> rules;
};

/// Asks a program on this host where its data lie; see --list-data. Returns
/// nothing if it cannot tell, as when it was built for another processor.
std::optional<DataPlaces> findDataPlaces(const std::string &program,
                                         const Flags &flags);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_HOSTS_INPUTFILES_H
