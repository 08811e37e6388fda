//===- Command.h - what all subcommands share -------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_COMMAND_H
#define PARTITA_TOOLS_PARTITA_COMMAND_H

#include "ConfigReader.h"
#include "runtime/text/CommandLine.h"
#include "llvm/ADT/STLFunctionalExtras.h"
#include "llvm/ADT/Twine.h"
#include "llvm/Support/raw_ostream.h"

namespace partita::driver {

using Words = CommandLine::Words;

/// Each takes the words after its name and returns the exit code.
int runCompile(const Words &words);
int runCompletion(const Words &words);
int runDoctor(const Words &words);
int runExplain(const Words &words);
int runExport(const Words &words);
int runJoin(const Words &words);
int runLint(const Words &words);
int runMachines(const Words &words);
int runPlan(const Words &words);
int runProfile(const Words &words);
int runReport(const Words &words);
int runReproduce(const Words &words);
int runSimulate(const Words &words);
int runStatus(const Words &words);
int runStop(const Words &words);
int runTrain(const Words &words);

/// The command line of a subcommand. Its options point into it.
struct Command : CommandLine {
  Command(const std::string &name, std::string usage, std::string summary)
      : CommandLine("partita " + name, std::move(usage), std::move(summary)),
        subcommandName(name) {
    positional(operands);
  }
  Command(const Command &) = delete;

  /// Adds --config, for a command that takes a model.
  void addConfigOption();
  /// Parses the words, and takes the options that they lack from the files of
  /// --config. Prints nothing.
  Outcome read(const Words &words);
  /// Does the same, and reports it. Returns the exit code if the command is to
  /// end.
  std::optional<int> parse(const Words &words);

  /// The subcommand, such as "train".
  std::string subcommandName;
  Words configFiles;
  /// The name and value of each option that took effect, from words or files.
  std::vector<std::pair<std::string, std::string>> givenOptions;
  /// The switches that a file has as false.
  Words switchedOff;
  /// These entries of the files have the keys in $PARTITA_CALLER_KEYS.
  std::vector<ConfigEntry> callersEntries;
  /// The options that a file with training data gives to all commands alike.
  Words optionsForTraining;
  /// The model of a config file is added if there are this many operands.
  size_t operandsBeforeModel = 0;
  Words operands;
};

/// Joins words for a shell, and quotes only those that need it.
std::string commandOf(Words words);

/// Prints an error and returns kFailure.
int fail(const llvm::Twine &message);
inline int exitCode(bool succeeded) { return succeeded ? kSuccess : kFailure; }

using Writer = llvm::function_ref<void(llvm::raw_ostream &)>;

/// Writes a file completely or not at all; "-" is stdout. These functions
/// return false after printing an error.
bool writeFile(const std::string &path, Writer write);
/// Writes an optional output unless `path` is empty, and says so on stdout.
bool writeOutput(const llvm::Twine &what, const std::string &path,
                 Writer write);
bool makeDirectory(const std::string &path);
/// Writes the curves of a --metrics file as an HTML page. Unless `trace` is "",
/// it adds that file's timeline for the program in the directory `source`.
bool writeTrainingReport(const std::string &name, const std::string &metrics,
                         const std::string &trace, const std::string &source,
                         const std::string &html);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_COMMAND_H
