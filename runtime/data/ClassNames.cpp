//===- ClassNames.cpp - Two spellings of one class ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/ClassNames.h"

#include "text/Spelling.h"

#include <utf8proc.h>

#include <cstdlib>
#include <map>
#include <memory>

using namespace partita;

/// Returns a form of the text, or the text itself if it is not UTF-8.
static std::string
inUnicodeForm(const std::string &text,
              utf8proc_uint8_t *(*form)(const utf8proc_uint8_t *)) {
  const std::unique_ptr<utf8proc_uint8_t, void (*)(void *)> result(
      form(reinterpret_cast<const utf8proc_uint8_t *>(text.c_str())),
      std::free);
  return result ? reinterpret_cast<const char *>(result.get()) : text;
}

std::string partita::plainClassName(const std::string &name) {
  std::string plain =
      lowerCase(withoutTypography(inUnicodeForm(name, utf8proc_NFC)));
  constexpr std::string_view kIdeographicStop = "\u3002";
  if (plain.ends_with(kIdeographicStop))
    plain.resize(plain.size() - kIdeographicStop.size());
  plain.erase(plain.find_last_not_of(". ") + 1);
  return plain;
}

static bool isOneCharacter(const std::string &text) {
  utf8proc_int32_t first = 0;
  return utf8proc_iterate(
             reinterpret_cast<const utf8proc_uint8_t *>(text.data()),
             std::ssize(text), &first) == std::ssize(text);
}

NameList partita::findTwoSpellings(const NameList &names) {
  std::map<std::string, std::string> seen;
  for (const std::string &name : names) {
    std::string plain = plainClassName(name);
    // The letters and signs of a script are classes of their own.
    if (plain.size() < 2 || isOneCharacter(inUnicodeForm(name, utf8proc_NFC)))
      continue;
    if (auto [first, isNew] = seen.emplace(plain, name); !isNew)
      return {first->second, name};
  }
  return {};
}
