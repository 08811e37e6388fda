//===- CommandLine.h - Options, their help and their errors -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Every program of Partita reads its options with this. Nothing here throws, so
// that the compiler's tools can use it too.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TEXT_COMMANDLINE_H
#define PARTITA_RUNTIME_TEXT_COMMANDLINE_H

#include <cstdint>
#include <functional>
#include <limits>
#include <optional>
#include <string>
#include <vector>

namespace partita {

/// Exit codes of every program.
constexpr int kSuccess = 0;
constexpr int kFailure = 1;
constexpr int kUsage = 2;

/// The options of a program or of a subcommand. They take effect in the order
/// in which they are given, as `--name value` or `--name=value`.
class CommandLine {
public:
  using Words = std::vector<std::string>;

  /// What the value of an option names. An input is a file or a directory.
  enum class Path { none, input, outputFile, outputDirectory };

  /// How many values an option takes.
  enum class Arity {
    /// The last value wins.
    one,
    /// The values of all occurrences add up.
    repeated,
    /// The last value wins, and is a list with commas.
    commaSeparated
  };

  /// What programs that start `partita train` learn about an option. Unlike
  /// the help, this is released data; see --print-options.
  struct Group {
    std::string name;
    /// True if the option changes what a step computes, and not only where, how
    /// fast or for how long, or what is written. The Python call resumes a run
    /// only if all such options are equal.
    bool identifiesRun = true;
  };

  /// The one declaration of an option. Parsing, help, completion, config files,
  /// partita-opt's pipelines and the settings of checkpoints all read it.
  struct Option {
    /// With its dashes: "--lr" or "-o". Empty for a heading.
    std::string name;
    /// What the help calls the value: "FILE", "on|off", "[=FILE]" if it may be
    /// left out, and empty for a switch.
    std::string value;
    /// An option without help is hidden.
    std::string help;
    /// Takes the value; returns what was expected instead, or "".
    std::function<std::string(const std::string &)> set;
    Path path = Path::none;
    /// Recognizes the values that are no paths despite `path`; may be null.
    bool (*isLiteral)(const std::string &) = nullptr;
    Arity arity = Arity::one;
    /// The line of a common option in -h, which leaves out all others.
    std::string brief = {};
    /// True if `set` returns a whole message instead of what it expected.
    bool hasOwnMessages = false;
    /// Returns the value that checkpoints record, or "" for the default. This
    /// is null if the option does not change what is trained.
    std::function<std::string()> record = nullptr;
    /// The name in checkpoints, if it is not `name`.
    std::string recordedName = {};
    /// If this is unset, `custom` fills in the group of the present section.
    std::optional<Group> group = std::nullopt;

    Option &naming(Path kind, bool (*except)(const std::string &) = nullptr) {
      path = kind;
      isLiteral = except;
      return *this;
    }
    Option &repeatable() {
      arity = Arity::repeated;
      return *this;
    }
    Option &commaSeparated() {
      arity = Arity::commaSeparated;
      return *this;
    }
    Option &common(std::string line) {
      brief = std::move(line);
      return *this;
    }
    Option &recorded(std::function<std::string()> get, std::string as = "") {
      record = std::move(get);
      recordedName = std::move(as);
      return identifiesRun(true);
    }
    /// These two override the group of the section for an option that has been
    /// added to it.
    Option &inGroup(std::string groupName) {
      group->name = std::move(groupName);
      return *this;
    }
    Option &identifiesRun(bool does) {
      group->identifiesRun = does;
      return *this;
    }

    Path pathOf(const std::string &given) const {
      return given.empty() || (isLiteral && isLiteral(given)) ? Path::none
                                                              : path;
    }
    /// Calls `set`; returns "found ..., expected ...", or "".
    std::string apply(const std::string &given) const;
  };

  /// `command` is "partita compile", `usage` what follows it: "MODEL
  /// [options]".
  CommandLine(std::string command, std::string usage, std::string summary);

  /// No option takes such a value for a path.
  static bool isUrl(const std::string &path);

  /// Starts a section of the help, or continues the one with this heading. Its
  /// first word is a topic for --help. The options that follow are in `group`.
  void heading(std::string text, Group group);
  /// Starts a section whose options have no group, or bring their own.
  void heading(std::string text) { heading(std::move(text), Group()); }
  /// Names the options of the command's usual job, which -h lists first.
  void leadWith(Words names) { leading = std::move(names); }
  /// These return the new option, which is valid until the next one is added.
  Option &custom(Option option);
  Option &option(std::string name, std::string value, std::string help,
                 std::function<std::string(const std::string &)> set);
  Option &text(std::string name, std::string value, std::string help,
               std::string &target, Path path = Path::none);
  Option &number(std::string name, std::string value, std::string help,
                 double &target, double low,
                 double high = std::numeric_limits<double>::max());
  Option &choice(std::string name, const Words &choices, std::string help,
                 std::string &target);
  Option &toggle(std::string name, std::string help, bool &target,
                 bool to = true);

  /// `target` is an integer that can hold the range, or an optional one.
  template <typename T>
  Option &integer(std::string name, std::string value, std::string help,
                  T &target, std::int64_t low, std::int64_t high = INT64_MAX) {
    return custom({std::move(name), std::move(value), std::move(help),
                   [&target, low, high](const std::string &given) {
                     std::int64_t parsed = 0;
                     std::string expected =
                         readInteger(given, low, high, parsed);
                     target = T(parsed);
                     return expected;
                   }});
  }

  /// `target` is a bool or an optional one.
  template <typename T>
  Option &onOff(std::string name, std::string help, T &target) {
    return custom({std::move(name), "on|off", std::move(help),
                   [&target](const std::string &given) {
                     target = given == "on";
                     return given == "on" || given == "off" ? "" : "on|off";
                   }});
  }

  /// Accepts words that are no options; without this they are errors.
  void positional(Words &target) { operands = &target; }
  /// `run` gets the words after the name and returns the exit code.
  void subcommand(std::string name, std::string help,
                  std::function<int(const Words &)> run);
  /// Text after the options in the help.
  void epilogue(std::string text) { closing = std::move(text); }

  /// Parses the words after the command. Returns the exit code if the program
  /// is to end: after a subcommand, a usage error, -h, --help or
  /// --list-options. The last is for shell completion and prints
  /// "NAME<tab>VALUE" lines.
  std::optional<int> parse(const Words &words) const;
  /// Prints a usage error that only the caller can see; returns kUsage.
  int usageError(const std::string &message) const;

  /// What `parse` would print, for programs of which only one rank prints.
  struct Outcome {
    std::string output, error;
    /// The name and value of each option that was given, in order.
    std::vector<std::pair<std::string, std::string>> given = {};
  };
  Outcome parseSilently(const Words &words) const;
  /// Prints an outcome; returns the exit code if the program is to end.
  std::optional<int> report(const Outcome &outcome) const;
  std::string help() const;
  /// Returns the section of the help that has a word in its heading, or else
  /// the option of that name. Without one, it returns the whole help.
  std::string helpOn(const std::string &topic) const;
  /// The common options on one screen, or `help` if none is marked as common.
  std::string shortHelp() const;
  /// Returns the option of this name, or null.
  Option *find(const std::string &name);
  /// Returns the option that a misspelled one probably means, or "".
  std::string suggest(const std::string &word) const;
  /// With the headings, for a command that passes options on to another.
  const std::vector<Option> &allOptions() const { return options; }

private:
  struct Subcommand {
    std::string name, help;
    std::function<int(const Words &)> run;
  };

  struct Section {
    std::string heading, rows;
    Words names;
  };

  std::vector<Section> sections() const;
  std::string describeTopics() const;
  static std::string readInteger(const std::string &text, std::int64_t low,
                                 std::int64_t high, std::int64_t &value);
  /// Pairs options with their values, sets none, and collects the other words.
  Outcome split(const Words &words, Words &others) const;
  std::string unknown(const std::string &word) const;
  std::string listOptions() const;

  std::string command, usage, summary, closing;
  std::vector<Option> options;
  Group sectionGroup;
  std::vector<Subcommand> subcommands;
  Words leading;
  Words *operands = nullptr;
};

} // namespace partita

#endif // PARTITA_RUNTIME_TEXT_COMMANDLINE_H
