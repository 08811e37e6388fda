//===- OptionsJson.cpp - The options of partita train as JSON -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "OptionsJson.h"
#include "Config.h"
#include "Join.h"
#include "runtime/text/Quantity.h"
#include "runtime/text/Spelling.h"
#include "llvm/Support/Format.h"
#include "llvm/Support/JSON.h"
#include "llvm/Support/Regex.h"

using llvm::StringRef;

namespace partita::driver {

namespace {

using Option = CommandLine::Option;

/// A path may have bytes that are not UTF-8. They become lone surrogates, as in
/// Python's names of files.
void printString(llvm::json::OStream &json, StringRef text) {
  if (llvm::json::isUTF8(text))
    return json.value(text);
  json.rawValue([&](llvm::raw_ostream &os) {
    os << '"';
    for (unsigned char byte : text)
      os << llvm::format("\\u%04x", byte < 0x80 ? byte : 0xdc00 + byte);
    os << '"';
  });
}

void printString(llvm::json::OStream &json, StringRef key, StringRef text) {
  json.attributeBegin(key);
  printString(json, text);
  json.attributeEnd();
}

/// Prints a value such that a config file with it gives the same again.
void printGiven(llvm::json::OStream &json, const Option &option,
                const std::string &text) {
  if (text.empty() && mayLackValue(option))
    return json.value(true);
  StringRef digits = StringRef(text).ltrim();
  digits.consume_front("+");
  int64_t number = 0;
  // A name such as 007 must keep its spelling.
  if (option.pathOf(text) == CommandLine::Path::none &&
      !digits.getAsInteger(10, number) &&
      (takesInteger(option) || std::to_string(number) == text))
    return json.value(number);
  printString(json, text);
}

void printOption(llvm::json::OStream &json, const Command &line,
                 const Option &option) {
  json.attribute("name", option.name);
  json.attribute("takes", option.value);
  json.attribute("group", option.group->name);
  json.attribute("mathematical", option.group->identifiesRun);
  Words texts;
  for (const auto &[name, text] : line.givenOptions)
    if (name == option.name)
      texts.push_back(text);
  if (texts.empty() && !llvm::is_contained(line.switchedOff, option.name))
    return;
  json.attributeBegin("value");
  if (texts.empty())
    json.value(false);
  else if (!addsUp(option, texts.back()))
    printGiven(json, option, texts.back());
  else
    json.array([&] {
      for (const std::string &text : texts)
        printString(json, text);
    });
  json.attributeEnd();
}

/// Prints the null, boolean or number that a value spells, or else its text.
void printMeaning(llvm::json::OStream &json, const ConfigValue &value) {
  if (!value.isPlain)
    return printString(json, value.text);
  std::string plain = StringRef(withoutTypography(value.text)).trim().str();
  std::string hint;
  static const llvm::Regex kJsonNumber(
      "^-?(0|[1-9][0-9]*)(\\.[0-9]+)?([eE][-+]?[0-9]+)?$");
  if (isNull(plain))
    json.value(nullptr);
  else if (std::optional<bool> isOn = booleanOf(plain))
    json.value(*isOn);
  else if (kJsonNumber.match(plain))
    json.rawValue(plain);
  else if (std::optional<int64_t> number = parseWholeNumber(plain, hint))
    json.value(*number);
  else
    printString(json, unquoted(plain).value_or(plain));
}

void printCallersEntry(llvm::json::OStream &json, const ConfigEntry &entry) {
  using Shape = ConfigEntry::Shape;
  printString(json, "key", entry.key);
  printString(json, "place", entry.place);
  json.attribute("shape", entry.shape == Shape::scalar ? "scalar"
                          : entry.shape == Shape::list ? "list"
                                                       : "mapping");
  json.attributeArray("values", [&] {
    for (const ConfigValue &value : entry.values)
      json.object([&] {
        if (entry.shape == Shape::mapping)
          printString(json, "key", value.key);
        std::optional<std::string> inner =
            value.isPlain ? unquoted(withoutTypography(value.text))
                          : std::nullopt;
        printString(json, "text", inner.value_or(value.text));
        json.attributeBegin("value");
        printMeaning(json, value);
        json.attributeEnd();
      });
  });
}

} // namespace

int printOptions(Command &line, const Words &words,
                 llvm::function_ref<std::string()> findConflict) {
  CommandLine::Outcome outcome = line.read(words);
  if (!outcome.output.empty())
    outcome.error = "--print-options and --help exclude each other";
  std::string conflict = outcome.error.empty() ? findConflict() : "";
  llvm::json::OStream json(llvm::outs(), /*IndentSize=*/1);
  json.object([&] {
    if (!outcome.error.empty())
      printString(json, "error", outcome.error);
    if (!conflict.empty())
      printString(json, "conflict", conflict);
    StringRef first = words.empty() ? "" : StringRef(words[0]).split('=').first;
    if (first.starts_with("-") && !line.find(first.str()))
      json.attribute("meant", line.suggest(first.str()));
    json.attributeArray("options", [&] {
      for (const Option &option : line.allOptions())
        if (option.set && !option.help.empty())
          json.object([&] { printOption(json, line, option); });
    });
    if (std::optional<Launch> launch = findCopies())
      json.attributeObject("copies", [&] {
        json.attribute("rank", launch->rank);
        json.attribute("size", launch->size);
      });
    json.attributeArray("caller", [&] {
      for (const ConfigEntry &entry : line.callersEntries)
        json.object([&] { printCallersEntry(json, entry); });
    });
  });
  llvm::outs() << '\n';
  return outcome.error.empty() && conflict.empty() ? kSuccess : kUsage;
}

} // namespace partita::driver
