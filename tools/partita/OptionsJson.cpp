//===- OptionsJson.cpp - The options of partita train as JSON -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "OptionsJson.h"
#include "Config.h"
#include "Join.h"
#include "runtime/io/Json.h"
#include "runtime/text/Quantity.h"
#include "runtime/text/Spelling.h"
#include <nlohmann/json.hpp>

using llvm::StringRef;

namespace partita::driver {

namespace {

using Option = CommandLine::Option;

/// A path may have bytes that are not UTF-8. Python's names of files have the
/// lone surrogate U+DCxx for the byte xx, which no library writes. So the byte
/// becomes U+10FCxx, of the last private plane, whose escape ends in that
/// surrogate, and `withLoneSurrogates` drops the escape's first half.
Json textAsJson(const std::string &text) {
  if (isUtf8(text))
    return text;
  std::string marked;
  for (unsigned char byte : text)
    marked += byte < 0x80 ? std::string(1, char(byte))
                          : std::string{'\xf4', '\x8f', char(0xb0 | byte >> 6),
                                        char(0x80 | (byte & 63))};
  return marked;
}

std::string withLoneSurrogates(const Json &json) {
  const std::string whole = json.dump(/*indent=*/1, ' ', /*ensure_ascii=*/true,
                                      Json::error_handler_t::replace);
  std::string text;
  for (StringRef rest = whole; !rest.empty();) {
    rest.consume_front("\\udbff");
    const StringRef next = rest.take_front(rest.starts_with('\\') ? 2 : 1);
    text += next;
    rest = rest.drop_front(next.size());
  }
  return text;
}

/// Returns a value such that a config file with it gives the same again.
Json givenAsJson(const Option &option, const std::string &text) {
  if (text.empty() && mayLackValue(option))
    return true;
  StringRef digits = StringRef(text).ltrim();
  digits.consume_front("+");
  int64_t number = 0;
  // A name such as 007 must keep its spelling.
  if (option.pathOf(text) == CommandLine::Path::none &&
      !digits.getAsInteger(10, number) &&
      (takesInteger(option) || std::to_string(number) == text))
    return number;
  return textAsJson(text);
}

Json optionAsJson(const Command &line, const Option &option) {
  Json json = {{"name", option.name},
               {"takes", option.value},
               {"group", option.group->name},
               {"mathematical", option.group->identifiesRun}};
  Words texts;
  for (const auto &[name, text] : line.givenOptions)
    if (name == option.name)
      texts.push_back(text);
  if (texts.empty()) {
    if (llvm::is_contained(line.switchedOff, option.name))
      json["value"] = false;
  } else if (!addsUp(option, texts.back())) {
    json["value"] = givenAsJson(option, texts.back());
  } else {
    for (const std::string &text : texts)
      json["value"].push_back(textAsJson(text));
  }
  return json;
}

/// Returns the null, boolean or number that a value spells, or else its text.
Json meaningOf(const ConfigValue &value) {
  if (!value.isPlain)
    return textAsJson(value.text);
  std::string plain = StringRef(withoutTypography(value.text)).trim().str();
  std::string hint;
  if (isNull(plain))
    return nullptr;
  if (std::optional<bool> isOn = booleanOf(plain))
    return *isOn;
  if (Json number = jsonOrNull(plain); number.is_number())
    return number;
  if (std::optional<int64_t> number = parseWholeNumber(plain, hint))
    return *number;
  return textAsJson(unquoted(plain).value_or(plain));
}

Json callersEntryAsJson(const ConfigEntry &entry) {
  using Shape = ConfigEntry::Shape;
  Json values = Json::array();
  for (const ConfigValue &value : entry.values) {
    Json &json = values.emplace_back();
    if (entry.shape == Shape::mapping)
      json["key"] = textAsJson(value.key);
    std::optional<std::string> inner =
        value.isPlain ? unquoted(withoutTypography(value.text)) : std::nullopt;
    json["text"] = textAsJson(inner.value_or(value.text));
    json["value"] = meaningOf(value);
  }
  return {{"key", textAsJson(entry.key)},
          {"place", textAsJson(entry.place)},
          {"shape", entry.shape == Shape::scalar ? "scalar"
                    : entry.shape == Shape::list ? "list"
                                                 : "mapping"},
          {"values", std::move(values)}};
}

} // namespace

int printOptions(Command &line, const Words &words,
                 llvm::function_ref<std::string()> findConflict) {
  CommandLine::Outcome outcome = line.read(words);
  if (!outcome.output.empty())
    outcome.error = "--print-options and --help exclude each other";
  std::string conflict = outcome.error.empty() ? findConflict() : "";
  Json json;
  if (!outcome.error.empty())
    json["error"] = textAsJson(outcome.error);
  if (!conflict.empty())
    json["conflict"] = textAsJson(conflict);
  StringRef first = words.empty() ? "" : StringRef(words[0]).split('=').first;
  if (first.starts_with("-") && !line.find(first.str()))
    json["meant"] = line.suggest(first.str());
  for (const Option &option : line.allOptions())
    if (option.set && !option.help.empty())
      json["options"].push_back(optionAsJson(line, option));
  if (std::optional<Launch> launch = findCopies())
    json["copies"] = {{"rank", launch->rank}, {"size", launch->size}};
  json["caller"] = Json::array();
  for (const ConfigEntry &entry : line.callersEntries)
    json["caller"].push_back(callersEntryAsJson(entry));
  llvm::outs() << withLoneSurrogates(json) << '\n';
  return outcome.error.empty() && conflict.empty() ? kSuccess : kUsage;
}

} // namespace partita::driver
