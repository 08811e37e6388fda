//===- ClassNames.cpp - Two spellings of one class ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Programs link no Unicode tables, so a letter with combining marks matches any
// one character outside ASCII. The result is good for asking, not for merging.
//
//===----------------------------------------------------------------------===//

#include "data/ClassNames.h"

#include "text/Spelling.h"

#include <algorithm>
#include <map>

using namespace partita;

std::string partita::plainClassName(const std::string &name) {
  std::string plain = lowerCase(withoutTypography(name));
  const std::string ideographicStop = "\u3002";
  if (std::size_t at = plain.rfind(ideographicStop);
      at != std::string::npos && at + ideographicStop.size() == plain.size())
    plain.resize(at);
  plain.erase(plain.find_last_not_of(". ") + 1);
  return plain;
}

namespace {

/// A character with the marks that combine with it.
struct Grapheme {
  std::string bytes;
  bool hasMarks = false;
};
using Graphemes = std::vector<Grapheme>;

/// True for accents, the voicing marks of kana and the later jamo of a Hangul
/// syllable. UTF-8 sorts as code points do.
bool isCombiningMark(const std::string &character) {
  return (character >= "\u0300" && character <= "\u036f") ||
         (character >= "\u1160" && character <= "\u11ff") ||
         character == "\u3099" || character == "\u309a";
}

Graphemes graphemesOf(const std::string &text) {
  Graphemes graphemes;
  for (std::size_t at = 0, end = 0; at < text.size(); at = end) {
    for (++end; end < text.size() && (text[end] & 0xc0) == 0x80;)
      ++end;
    std::string character = text.substr(at, end - at);
    if (graphemes.empty() || !isCombiningMark(character))
      graphemes.push_back({character});
    else
      graphemes.back() = {graphemes.back().bytes + character, true};
  }
  return graphemes;
}

bool mayCompose(const Grapheme &decomposed, const Grapheme &composed) {
  return decomposed.hasMarks ? composed.bytes.size() > 1
                             : decomposed.bytes == composed.bytes;
}

} // namespace

NameList partita::findTwoSpellings(const NameList &names) {
  std::map<std::string, std::string> seen;
  std::map<std::string, Graphemes> decomposed, composed;
  for (const std::string &name : names) {
    std::string plain = plainClassName(name);
    // The letters and signs of a script are classes of their own.
    if (plain.size() < 2 || graphemesOf(name).size() < 2)
      continue;
    if (auto [first, isNew] = seen.emplace(plain, name); !isNew)
      return {first->second, name};
    Graphemes graphemes = graphemesOf(plain);
    if (std::any_of(graphemes.begin(), graphemes.end(),
                    [](const Grapheme &each) { return each.hasMarks; }))
      decomposed[name] = graphemes;
    else if (graphemes.size() < plain.size())
      composed[name] = graphemes;
  }
  for (const auto &[name, marked] : decomposed)
    for (const auto &[other, whole] : composed)
      if (std::equal(marked.begin(), marked.end(), whole.begin(), whole.end(),
                     mayCompose))
        return {name, other};
  return {};
}
