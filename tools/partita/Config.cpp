//===- Config.cpp - Options in a config file ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "Config.h"
#include "ConfigReader.h"
#include "passes/Analysis/Calibration/MachineShortForm.h"
#include "passes/Train/RuleText.h"
#include "runtime/io/Json.h"
#include "runtime/io/OutputFile.h"
#include "runtime/text/Quantity.h"
#include "runtime/text/Spelling.h"
#include "runtime/text/TextFile.h"
#include "tools/frontend/Version.h"
#include "tools/launcher/Run/RunDirectory.h"
#include "llvm/ADT/MapVector.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/ADT/StringSet.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/Path.h"
#include "llvm/Support/Regex.h"
#include "llvm/Support/YAMLParser.h"
#include <filesystem>
#include <iostream>
#include <map>
#include <sstream>

using llvm::StringRef;
using llvm::Twine;

namespace partita::driver {

namespace {

using Option = CommandLine::Option;
using Arity = CommandLine::Arity;
using Path = CommandLine::Path;
using Shape = ConfigEntry::Shape;

constexpr char kModel[] = "--model";
constexpr llvm::StringLiteral kFirstLine = launch::run_files::kConfigHeading;
/// A run's config names the directory that it was written in after this.
constexpr llvm::StringLiteral kOriginLine = "# The run was in ";

/// The commands that take a config file.
constexpr std::pair<llvm::StringLiteral, int (*)(const Words &)> kCommands[] = {
    {"train", runTrain},     {"compile", runCompile}, {"lint", runLint},
    {"plan", runPlan},       {"explain", runExplain}, {"simulate", runSimulate},
    {"profile", runProfile}, {"report", runReport},   {"export", runExport}};

/// Returns the names of a command's options. A command declares them when it
/// runs, so this asks it as shell completion does.
const Words &optionsOf(StringRef command) {
  static std::map<std::string, Words> known;
  auto [found, isNew] = known.try_emplace(command.str());
  for (auto [name, run] : kCommands) {
    if (!isNew || name != command)
      continue;
    std::stringstream list;
    std::streambuf *output = std::cout.rdbuf(list.rdbuf());
    run({"--list-options"});
    std::cout.rdbuf(output);
    found->second = {kModel};
    for (std::string line; std::getline(list, line);)
      if (StringRef option = StringRef(line).split('\t').first;
          option != "--help" && option != "--config")
        found->second.push_back(option.str());
  }
  return found->second;
}

bool hasKey(StringRef command, StringRef key) {
  return llvm::any_of(optionsOf(command), [&](const std::string &name) {
    return isKeyword(key, name);
  });
}

bool isKeyOfAnother(StringRef command, StringRef key) {
  return llvm::any_of(llvm::make_first_range(kCommands), [&](StringRef other) {
    return other != command && hasKey(other, key);
  });
}

std::string keyOf(StringRef option) { return option.ltrim('-').str(); }

llvm::Error faultAt(const std::string &place, const Twine &what) {
  return llvm::createStringError(place + ": " + what);
}

/// The model is an operand on the command line, and a key in a file.
Option modelOption(Command &command) {
  auto set = [&command](const std::string &file) {
    if (command.operands.size() == command.operandsBeforeModel)
      command.operands.push_back(file);
    return file.empty() ? "a value that is not empty" : "";
  };
  return {kModel, "FILE", "the model", set, Path::input};
}

//===----------------------------------------------------------------------===//
// Values
//===----------------------------------------------------------------------===//

bool isOneOf(StringRef text, std::initializer_list<StringRef> words) {
  return llvm::any_of(
      words, [&](StringRef word) { return text.equals_insensitive(word); });
}

/// Returns the choice of an option that `text` spells in any case, or "". The
/// upper-case words among the choices stand for other values.
StringRef choiceOf(const Option &option, StringRef text) {
  for (StringRef choice : llvm::split(option.value, "|"))
    if (choice.equals_insensitive(text) && llvm::none_of(choice, llvm::isUpper))
      return choice;
  return "";
}

/// Returns a value as the command line spells it. Quoted text is exact.
std::string spell(const Option &option, const ConfigValue &value) {
  if (!value.isPlain)
    return value.text;
  std::string folded = withoutTypography(value.text);
  StringRef text = StringRef(folded).trim();
  if (std::optional<std::string> inner = unquoted(text))
    return *inner;
  if (option.pathOf(text.str()) != Path::none)
    return value.text;
  // YAML libraries read `off` as a boolean, and write it back as `false`.
  std::optional<bool> isOn = booleanOf(text);
  StringRef choice = choiceOf(option, !isOn ? text : *isOn ? "on" : "off");
  if (!choice.empty())
    return choice.str();
  std::string hint;
  if (takesInteger(option))
    if (std::optional<int64_t> number = parseWholeNumber(text, hint))
      return std::to_string(*number);
  return text.str();
}

/// Resolves a path against the directory of the config file. A pipe has none,
/// so its paths stay relative to the working directory.
std::string resolve(StringRef path, StringRef configFile) {
  llvm::SmallString<128> resolved;
  if (path == "~" || path.starts_with("~/")) {
    llvm::sys::fs::expand_tilde(path, resolved);
    return resolved.str().str();
  }
  resolved = llvm::sys::path::parent_path(configFile);
  if (path == "-" || llvm::sys::path::is_absolute(path) || resolved.empty() ||
      CommandLine::isUrl(path.str()) || resolved == "/dev" ||
      resolved.ends_with("/fd") || !llvm::sys::fs::is_regular_file(configFile))
    return path.str();
  llvm::sys::path::append(resolved, path);
  llvm::sys::path::remove_dots(resolved);
  return resolved.empty() ? "." : resolved.str().str();
}

/// Returns where a path of a run's config is, if it has moved along with the
/// run.
std::string followMove(const std::string &path, Path kind,
                       StringRef configFile) {
  namespace fs = std::filesystem;
  auto exists = [&](const fs::path &candidate) {
    // An output may be missing, and a Dataset's name follows that of its file.
    std::string file =
        kind == Path::input
            ? StringRef(candidate.native()).rsplit(':').first.str()
            : candidate.parent_path().string();
    return llvm::sys::fs::exists(candidate.native()) ||
           llvm::sys::fs::exists(file);
  };
  constexpr size_t kHeadingBytes = 8192;
  std::string heading;
  if (!fs::path(path).is_absolute() || exists(path) ||
      !llvm::sys::fs::is_regular_file(configFile) ||
      readUpTo(configFile.str(), kHeadingBytes, heading))
    return path;
  fs::path origin =
      StringRef(heading).split(kOriginLine).second.split('\n').first.str();
  std::error_code ignored;
  fs::path moved = (fs::canonical(configFile.str(), ignored).parent_path() /
                    fs::path(path).lexically_relative(origin))
                       .lexically_normal();
  return !origin.empty() && exists(moved) ? moved.string() : path;
}

/// Returns the occurrences of an option that an entry stands for.
llvm::Expected<std::vector<ConfigValue>>
occurrencesOf(const Option &option, const ConfigEntry &entry, StringRef file) {
  auto refuse = [&](const Twine &what) {
    return faultAt(entry.place, entry.key + ": " + what);
  };
  std::vector<ConfigValue> values = entry.values;
  if (entry.shape == Shape::list && option.arity == Arity::one)
    return refuse("found a list, expected one value");
  if (entry.shape == Shape::mapping && (option.arity != Arity::repeated ||
                                        !StringRef(option.value).contains('=')))
    return refuse(option.arity == Arity::one
                      ? "found a mapping, expected one value"
                      : "found a mapping, expected a value or a list");
  if (entry.shape == Shape::scalar) {
    ConfigValue &only = values.front();
    std::string plain = StringRef(withoutTypography(only.text)).trim().str();
    if (only.isPlain && isNull(plain))
      return std::vector<ConfigValue>();
    std::optional<bool> isOn = booleanOf(plain);
    if (option.value.empty() && !isOn)
      return refuse("found '" + only.text + "', expected true or false");
    if (isOn &&
        (option.value.empty() || (only.isPlain && mayLackValue(option)))) {
      only.text.clear();
      values.resize(*isOn);
      return values;
    }
    if (isOn && only.isPlain && option.path != Path::none)
      return refuse("found '" + only.text + "', expected a path");
  }
  for (ConfigValue &value : values)
    value.text = (entry.shape == Shape::mapping ? value.key + "=" : "") +
                 spell(option, value);
  if (option.arity == Arity::repeated && values.size() > 1 &&
      !addsUp(option, values.back().text))
    return refuse(
        "found a list, expected one value, or terms such as boxes=mse");
  if (option.arity == Arity::commaSeparated && !values.empty()) {
    for (const ConfigValue &value : llvm::drop_begin(values))
      values.front().text += "," + value.text;
    values.resize(1);
  }
  for (ConfigValue &value : values)
    if (option.name == "--machine" && cost::looksLikeShortForm(value.text)) {
      // A file of that name wins, and it would lie beside the config file.
      if (std::string path = resolve(value.text, file);
          llvm::sys::fs::is_regular_file(path))
        value.text = path;
    } else if (Path kind = option.pathOf(value.text); kind != Path::none) {
      value.text = followMove(resolve(value.text, file), kind, file);
    }
  return values;
}

//===----------------------------------------------------------------------===//
// Keys
//===----------------------------------------------------------------------===//

/// `scope` is the command that the key is restricted to, if any.
llvm::Error unknownKey(const Command &command, const ConfigEntry &entry,
                       StringRef scope, StringRef key) {
  CommandLine all("", "", "");
  if (scope.empty())
    for (const Option &option : command.allOptions())
      if (option.name != "--config")
        all.custom(option);
  for (StringRef other : llvm::make_first_range(kCommands))
    if (scope.empty() || scope == other)
      for (const std::string &name : optionsOf(other))
        all.option(name, "", name, [](const std::string &) { return ""; });
  constexpr size_t kLongestKey = 100;
  std::string word = "--" + key.take_front(kLongestKey).ltrim('-').lower();
  std::replace(word.begin(), word.end(), '_', '-');
  std::string meant = keyOf(all.suggest(word));
  if (!scope.empty() && !meant.empty())
    meant = scope.str() + "." + meant;
  std::string hint =
      isKeyword(key, "config")
          ? "a file cannot include another; repeat --config instead"
      : entry.shape == Shape::mapping && meant.empty()
          ? "a config file has no sections, so move its keys up"
      : meant.empty()
          ? "the keys are the options in partita " +
                (scope.empty() ? command.subcommandName : scope.str()) +
                " --help"
          : "did you mean '" + meant + "'?";
  return faultAt(entry.place, "unknown key '" +
                                  StringRef(entry.key).take_front(kLongestKey) +
                                  "'; " + hint);
}

/// The entry that gives an option its value.
struct Setting {
  Option option;
  ConfigEntry entry;
  std::string file;
  /// True if the key names its command, as "train.html" does.
  bool isScoped = false;
  /// True if its file names training data.
  bool isBesideData = false;
};
using Settings =
    llvm::MapVector<std::string, Setting, std::map<std::string, unsigned>>;

/// Returns the option that also gives the length of a run, or "". Whichever of
/// the two is given later replaces the other.
std::string otherLengthOf(StringRef option) {
  return option == "--steps"    ? "--epochs"
         : option == "--epochs" ? "--steps"
                                : "";
}

/// Returns how the calling program, such as partita-torch train, spells a key
/// that is its own, or "".
StringRef callersKeyOf(StringRef key) {
  key.consume_front_insensitive("train.");
  for (StringRef own : llvm::split(std::getenv("PARTITA_CALLER_KEYS"), ","))
    if (!own.empty() && isKeyword(key, own))
      return own;
  return "";
}

/// Adds what a file says about this command, in place of what earlier ones did.
llvm::Error readSettings(Command &command, const std::string &file,
                         Settings &settings) {
  std::vector<ConfigEntry> entries;
  if (llvm::Error error = readConfig(file).moveInto(entries))
    return error;
  std::vector<Option> options = command.allOptions();
  options.push_back(modelOption(command));
  llvm::StringSet<> seen;
  bool hasData = llvm::any_of(entries, [](const ConfigEntry &entry) {
    return isKeyword(entry.key, "data") || isKeyword(entry.key, "synthetic");
  });
  for (const ConfigEntry &entry : entries) {
    if (!seen.insert(foldKeyword(entry.key)).second)
      return faultAt(entry.place, "'" + entry.key +
                                      "' stands here twice; an option that may "
                                      "be repeated takes a list");
    if (StringRef own = callersKeyOf(entry.key); !own.empty()) {
      command.callersEntries.emplace_back(entry).key = own.str();
      continue;
    }
    StringRef scope, key = entry.key;
    for (StringRef name : llvm::make_first_range(kCommands))
      if (scope.empty() && key.consume_front_insensitive(name.str() + "."))
        scope = name;
    bool isForThis = scope.empty() || scope == command.subcommandName;
    auto option = llvm::find_if(options, [&](const Option &each) {
      return each.set && each.name != "--config" && isKeyword(key, each.name);
    });
    if (isForThis && option != options.end()) {
      if (auto other = settings.find(otherLengthOf(option->name));
          other != settings.end() && other->second.file != file)
        settings.erase(other);
      Setting &setting = settings[option->name];
      if (!setting.isScoped || setting.file != file)
        setting = {*option, entry, file, !scope.empty(), hasData};
    } else if (scope.empty() ? !isKeyOfAnother(command.subcommandName, key)
                             : !hasKey(scope, key)) {
      return unknownKey(command, entry, scope, key);
    }
  }
  return llvm::Error::success();
}

//===----------------------------------------------------------------------===//
// Writing
//===----------------------------------------------------------------------===//

/// Quotes all but numbers and keywords, so that every YAML library reads a
/// pattern such as 0.10 or no as text.
std::string printValue(const Option &option, const std::string &value) {
  static const llvm::Regex kNumber(
      "^-?(0|[1-9][0-9]*)(\\.[0-9]+)?(e[-+]?[0-9]+)?$");
  if (value.empty() && mayLackValue(option))
    return "true";
  bool takesNumber =
      llvm::any_of(llvm::split(option.value, "|"), [](StringRef each) {
        return each == "N" || each == "K" || each == "X" ||
               each == "N[,N...]" || each == "RATE" || each == "SECONDS";
      });
  bool isKeyword =
      !value.empty() && choiceOf(option, value) == value && !booleanOf(value);
  if (isKeyword || (takesNumber && kNumber.match(value)))
    return value;
  return '"' + llvm::yaml::escape(value, /*EscapePrintable=*/false) + '"';
}

/// Returns a path that holds in any working directory. One inside the run
/// directory is relative to it, so that the run can be moved.
std::string portablePath(const std::string &path, StringRef runDirectory) {
  std::error_code error;
  std::filesystem::path full = std::filesystem::absolute(path, error);
  if (!full.has_filename())
    full = full.parent_path();
  // The name of a file stays even if it is a link, since it tells the format.
  std::filesystem::path real =
      llvm::sys::fs::is_directory(full.string())
          ? std::filesystem::canonical(full, error)
          : std::filesystem::weakly_canonical(full.parent_path(), error) /
                full.filename();
  if (error || StringRef(path).starts_with("/dev/"))
    real = full;
  StringRef rest = real.native();
  if (rest.consume_front(runDirectory) && (rest.empty() || rest.front() == '/'))
    return "." + rest.str();
  return real.string();
}

} // namespace

bool isNull(StringRef text) { return isOneOf(text, {"null", "~"}); }

std::optional<bool> booleanOf(StringRef text) {
  if (isOneOf(text, {"true", "on", "yes"}))
    return true;
  if (isOneOf(text, {"false", "off", "no"}))
    return false;
  return std::nullopt;
}

std::optional<std::string> unquoted(StringRef text) {
  if (text.size() > 1 && text.front() == text.back() &&
      (text.front() == '"' || text.front() == '\''))
    return text.drop_front().drop_back().str();
  return std::nullopt;
}

bool takesInteger(const Option &option) {
  return option.value == "N" || option.value == "K" ||
         option.value == "N|epoch";
}

bool mayLackValue(const Option &option) {
  return option.value.empty() || StringRef(option.value).starts_with("[=");
}

bool addsUp(const Option &option, StringRef value) {
  return option.arity == Arity::repeated &&
         (option.name != "--loss" || isLossTerm(value));
}

llvm::Error applyConfigFiles(Command &command) {
  Settings settings;
  for (const std::string &file : command.configFiles)
    if (llvm::Error error = readSettings(command, file, settings))
      return error;
  for (const auto &given : command.givenOptions) {
    settings.erase(given.first);
    settings.erase(otherLengthOf(given.first));
  }
  for (const auto &[name, setting] : settings) {
    std::vector<ConfigValue> values;
    if (llvm::Error error =
            occurrencesOf(setting.option, setting.entry, setting.file)
                .moveInto(values))
      return error;
    if (values.empty() && setting.option.value.empty() &&
        !isNull(setting.entry.values.front().text))
      command.switchedOff.push_back(name);
    for (const ConfigValue &value : values) {
      if (std::string fault = setting.option.apply(value.text); !fault.empty())
        return faultAt(value.place, setting.entry.key + ": " + fault);
      command.givenOptions.emplace_back(name, value.text);
      if (setting.isBesideData && !setting.isScoped)
        command.optionsForTraining.push_back(name);
    }
  }
  return llvm::Error::success();
}

llvm::Error writeRunConfig(Command &train, CommandLine &shared,
                           const std::string &runDirectory) {
  std::string file = runDirectory + "/" + launch::run_files::kConfig, start;
  if (!readUpTo(file, kFirstLine.size(), start) &&
      !StringRef(start).starts_with(kFirstLine)) {
    if (llvm::any_of(train.configFiles, [&](const std::string &given) {
          return llvm::sys::fs::equivalent(given, file);
        }))
      return llvm::Error::success();
    return llvm::createStringError(
        "'" + file + "' was not written by partita train, and stays as it is");
  }

  std::string text = kFirstLine.str() +
                     "# partita train --config FILE resumes the run; paths are "
                     "relative to this file.\n# Started by " +
                     frontend::describeVersion() + '\n';
  if (isUtf8(runDirectory) && llvm::none_of(runDirectory, [](unsigned char c) {
        return std::iscntrl(c);
      }))
    text += kOriginLine.str() + runDirectory + '\n';
  auto write = [&](const Option &option, const std::string &key,
                   const Words &values) {
    text += key + ":";
    for (const std::string &value : values)
      text += (addsUp(option, value) ? "\n  - " : " ") +
              printValue(option, option.pathOf(value) == Path::none
                                     ? value
                                     : portablePath(value, runDirectory));
    text += '\n';
  };
  write(modelOption(train), keyOf(kModel), {train.operands.front()});
  write(*train.find("--run-dir"), "run-dir", {runDirectory});
  for (const Option &option : train.allOptions()) {
    Words values;
    for (const auto &[name, value] : train.givenOptions) {
      if (name != option.name)
        continue;
      if (!isUtf8(value))
        return llvm::createStringError("the value of " + name +
                                       " is not UTF-8");
      if (!addsUp(option, value))
        values.clear();
      values.push_back(value);
    }
    if (values.empty() || option.name == "--config" ||
        option.name == "--run-dir" || option.name == "--restart" ||
        option.name == "--amend")
      continue;
    // Otherwise partita compile would write its program over the file of -o.
    bool isAmbiguous = !shared.find(option.name) &&
                       isKeyOfAnother(train.subcommandName, option.name);
    write(option,
          (isAmbiguous ? train.subcommandName + "." : "") + keyOf(option.name),
          values);
  }
  OutputFile output;
  std::error_code error = output.open(file, FileKind::own);
  if (!error)
    error = output.write(text.data(), text.size());
  return llvm::errorCodeToError(error ? error : output.commit(/*syncs=*/true));
}

} // namespace partita::driver
