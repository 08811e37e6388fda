//===- CommandLine.h - Options, their help and their errors -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The front of CLI11 for every program of Partita. Nothing here throws, so that
// the compiler's tools can use it too.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_BASE_COMMANDLINE_H
#define PARTITA_RUNTIME_BASE_COMMANDLINE_H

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
  };

  /// `command` is "partita compile", `usage` what follows it: "MODEL
  /// [options]".
  CommandLine(std::string command, std::string usage, std::string summary);

  /// Starts a group of options in the help.
  void heading(std::string text);
  void custom(Option option);
  void text(std::string name, std::string value, std::string help,
            std::string &target, Path path = Path::none);
  void number(std::string name, std::string value, std::string help,
              double &target, double low,
              double high = std::numeric_limits<double>::max());
  void choice(std::string name, const Words &choices, std::string help,
              std::string &target);
  void toggle(std::string name, std::string help, bool &target, bool to = true);

  /// `target` is an integer that can hold the range, or an optional one.
  template <typename T>
  void integer(std::string name, std::string value, std::string help, T &target,
               std::int64_t low, std::int64_t high = INT64_MAX) {
    custom({std::move(name), std::move(value), std::move(help),
            [&target, low, high](const std::string &given) {
              std::int64_t parsed = 0;
              std::string expected = readInteger(given, low, high, parsed);
              target = T(parsed);
              return expected;
            }});
  }

  /// `target` is a bool or an optional one.
  template <typename T>
  void onOff(std::string name, std::string help, T &target) {
    custom({std::move(name), "on|off", std::move(help),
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
  /// is to end: after a subcommand, a usage error, --help or --list-options.
  /// The last is for shell completion and prints "NAME<tab>VALUE" lines.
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
  std::string help() const;
  /// With the headings, for a command that passes options on to another.
  const std::vector<Option> &allOptions() const { return options; }

private:
  struct Subcommand {
    std::string name, help;
    std::function<int(const Words &)> run;
  };

  static std::string readInteger(const std::string &text, std::int64_t low,
                                 std::int64_t high, std::int64_t &value);
  Words normalize(const Words &words) const;
  std::string unknown(const std::string &word) const;
  std::string listOptions() const;

  std::string command, usage, summary, closing;
  std::vector<Option> options;
  std::vector<Subcommand> subcommands;
  Words *operands = nullptr;
};

} // namespace partita

#endif // PARTITA_RUNTIME_BASE_COMMANDLINE_H
