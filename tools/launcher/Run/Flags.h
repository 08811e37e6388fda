//===- Flags.h - Options that are passed on ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// partita train takes the options of the compiler and of the training program
// from their own tables.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RUN_FLAGS_H
#define PARTITA_TOOLS_LAUNCHER_RUN_FLAGS_H

#include "runtime/text/CommandLine.h"

namespace partita::launch {

/// An option as it was given. A switch has an empty value.
struct Flag {
  std::string name, value;
  CommandLine::Path path = CommandLine::Path::none;

  std::string word() const { return value.empty() ? name : name + "=" + value; }
  bool isInput() const { return path == CommandLine::Path::input; }
  /// True for FILE.py:NAME, whose `file` is the first part. That of any other
  /// flag is its value.
  bool isDataset() const;
  std::string file() const;
  bool isOutput() const {
    return path == CommandLine::Path::outputFile ||
           path == CommandLine::Path::outputDirectory;
  }
};

struct Flags : std::vector<Flag> {
  /// The last value of an option, if it was given.
  std::optional<std::string> find(const std::string &name) const;
  /// Replaces all values of an option.
  void set(Flag flag);
  CommandLine::Words words() const;
};

/// Adds the options of `from` that `line` lacks, but for `except`. They have
/// their usual effect, and are recorded in `given`.
void borrowOptions(CommandLine &line, const CommandLine &from, Flags &given,
                   const CommandLine::Words &except = {});

/// Borrows the options of the training programs of all targets.
void borrowProgramOptions(CommandLine &line, Flags &given, double defaultLr);

/// The usage error that any program for `target` would report, or "".
std::string checkProgramFlags(const Flags &flags, const std::string &target);

/// Returns the flags with each path from the root.
Flags withAbsolutePaths(Flags flags);

/// True if --resume names the directory of --checkpoint, as it does to continue
/// a run that has changed.
bool resumesOwnFolder(const Flags &flags);

/// Creates the output directories. Throws `Error` if one of the outputs cannot
/// be written.
void prepareOutputs(const Flags &flags);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_RUN_FLAGS_H
