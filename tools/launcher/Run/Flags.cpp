//===- Flags.cpp - Options that are passed on -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Run/Flags.h"
#include "runtime/train/job/Outputs.h"
#include "tools/launcher/Run/RunDirectory.h"
#include "llvm/ADT/STLExtras.h"
#include <filesystem>

namespace partita::launch {

bool Flag::isDataset() const {
  return (name == "--data" || name == "--eval-data") &&
         DatasetName::parse(value);
}

std::string Flag::file() const {
  return isDataset() ? value.substr(0, value.rfind(':')) : value;
}

std::optional<std::string> Flags::find(const std::string &name) const {
  for (const Flag &flag : llvm::reverse(*this))
    if (flag.name == name)
      return flag.value;
  return std::nullopt;
}

void Flags::set(Flag flag) {
  llvm::erase_if(*this, [&](const Flag &old) { return old.name == flag.name; });
  push_back(std::move(flag));
}

CommandLine::Words Flags::words() const {
  CommandLine::Words words;
  for (const Flag &flag : *this)
    words.push_back(flag.word());
  return words;
}

void borrowOptions(CommandLine &line, const CommandLine &from, Flags &given,
                   const CommandLine::Words &except) {
  // A heading is added with its first option, as all of them may be left out.
  std::string heading;
  for (CommandLine::Option option : from.allOptions()) {
    if (!option.set)
      heading = option.help;
    if (!option.set || llvm::is_contained(except, option.name) ||
        line.find(option.name))
      continue;
    option.set = [option, &given](const std::string &value) {
      Flag flag{option.name, value, option.pathOf(value)};
      if (option.arity == CommandLine::Arity::repeated)
        given.push_back(flag);
      else
        given.set(flag);
      return option.set(value);
    };
    if (!heading.empty())
      line.heading(std::exchange(heading, ""));
    line.custom(option);
  }
}

void borrowProgramOptions(CommandLine &line, Flags &given, double defaultLr) {
  // The options of `line` write here; only the program needs these values.
  static Options discarded;
  Program program;
  program.target.clear();
  program.hyper.lr = discarded.lr = defaultLr;
  CommandLine table("", "", "");
  addProgramOptions(table, discarded, program);
  borrowOptions(line, table, given);
}

std::string checkProgramFlags(const Flags &flags, const std::string &target) {
  Options options;
  Program program;
  program.target = target;
  CommandLine table("", "", "");
  addProgramOptions(table, options, program);
  for (const Flag &flag : flags)
    if (!table.parseSilently({flag.word()}).error.empty())
      return flag.name + " is no option of --target " + target;
  try {
    checkOptions(options);
    return "";
  } catch (const UsageError &error) {
    return error.what();
  }
}

Flags withAbsolutePaths(Flags flags) {
  for (Flag &flag : flags)
    if (flag.isInput() || flag.isOutput())
      flag.value = absolutePath(flag.value);
  return flags;
}

bool resumesOwnFolder(const Flags &flags) {
  const std::string resumed = flags.find("--resume").value_or("auto");
  std::error_code ignored;
  return resumed != "auto" &&
         std::filesystem::equivalent(
             resumed, flags.find("--checkpoint").value_or(""), ignored);
}

void prepareOutputs(const Flags &flags) {
  Options options;
  Program program;
  program.target.clear();
  CommandLine table("", "", "");
  addProgramOptions(table, options, program);
  table.parseSilently(flags.words());
  checkOutputs(options, program);
  checkOutput("--metrics", options.metrics, /*isDirectory=*/false);
}

} // namespace partita::launch
