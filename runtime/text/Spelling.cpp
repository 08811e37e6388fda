//===- Spelling.cpp - Spellings that mean the same ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "text/Spelling.h"

#include <cctype>

namespace {

/// A range of characters, and the ASCII that stands for them. UTF-8 sorts as
/// its code points do.
struct Lookalike {
  std::string_view first, last, ascii;
};
constexpr Lookalike kLookalikes[] = {
    {"\u00a0", "\u00a0", " "},  {"\u00ad", "\u00ad", ""},
    {"\u2000", "\u200a", " "},  {"\u200b", "\u200b", ""},
    {"\u2010", "\u2014", "-"},  {"\u2018", "\u201b", "'"},
    {"\u201c", "\u201f", "\""}, {"\u202f", "\u202f", " "},
    {"\u2060", "\u2060", ""},   {"\u2212", "\u2212", "-"},
    {"\u3000", "\u3000", " "},  {"\ufeff", "\ufeff", ""}};

std::string_view takeBytes(std::string_view &text, std::size_t count) {
  std::string_view taken = text.substr(0, count);
  text.remove_prefix(taken.size());
  return taken;
}

std::string_view takeCharacter(std::string_view &text) {
  auto lead = static_cast<unsigned char>(text.front());
  return takeBytes(text, 1 + (lead >= 0xc0) + (lead >= 0xe0) + (lead >= 0xf0));
}

std::string plainCharacter(std::string_view character) {
  // The full-width forms are in the order of ASCII.
  if (character.size() == 3 && character >= "\uff01" && character <= "\uff5e")
    return {char(' ' + (character[1] & 1) * 64 + (character[2] & 63))};
  if (character.size() > 1)
    for (const Lookalike &range : kLookalikes)
      if (character >= range.first && character <= range.last)
        return std::string(range.ascii);
  return std::string(character);
}

/// The length of the comment that `text` begins with, or 0.
std::size_t commentLength(std::string_view text) {
  if (text.front() == '#' || text.substr(0, 2) == "//")
    return text.find('\n');
  if (text.substr(0, 2) != "/*")
    return 0;
  std::size_t end = text.find("*/", 2);
  return end == text.npos ? end : end + 2;
}

/// Moves the rest of a string. Only one that a curly quote opened ends at one.
void moveString(std::string_view &text, bool isCurly, std::string &json) {
  while (!text.empty()) {
    std::string_view character =
        text.front() == '\\' ? takeBytes(text, 2) : takeCharacter(text);
    if (character == "\"" || (isCurly && plainCharacter(character) == "\""))
      return json.push_back('"');
    json += character;
  }
}

} // namespace

std::string partita::withoutTypography(std::string_view text) {
  std::string plain;
  while (!text.empty())
    plain += plainCharacter(takeCharacter(text));
  return plain;
}

std::string partita::foldKeyword(std::string_view text) {
  std::string folded;
  for (unsigned char c : withoutTypography(text))
    if (!std::isspace(c) && c != '-' && c != '_')
      folded += char(std::tolower(c));
  if (!folded.empty() && folded.back() == '.')
    folded.pop_back();
  return folded;
}

std::string partita::standardJson(std::string_view text) {
  std::string json;
  while (!text.empty()) {
    if (std::size_t length = commentLength(text)) {
      for (char c : takeBytes(text, length))
        json += c == '\n' ? c : ' ';
      continue;
    }
    std::string_view typed = takeCharacter(text);
    std::string plain = plainCharacter(typed);
    if (plain == "}" || plain == "]")
      if (std::size_t last = json.find_last_not_of(" \t\n");
          last != json.npos && json[last] == ',')
        json[last] = ' ';
    json += plain;
    if (plain == "\"")
      moveString(text, /*isCurly=*/typed != plain, json);
  }
  return json;
}
