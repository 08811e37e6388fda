//===- NamePatterns.cpp - What the names of blocks share ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Emit/NamePatterns.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"

#include <map>

using namespace llvm;

namespace partita::codegen {

/// Removes the number at the front of `text`, or else its first character.
static StringRef takeNumberOrCharacter(StringRef &text) {
  StringRef token =
      text.take_front(std::max<size_t>(1, text.take_while(isDigit).size()));
  text = text.drop_front(token.size());
  return token;
}

/// Returns `text` with a star for every number.
static std::string withoutNumbers(StringRef text) {
  std::string result;
  while (!text.empty()) {
    char first = takeNumberOrCharacter(text).front();
    result += isDigit(first) ? '*' : first;
  }
  return result;
}

std::string sharedPattern(ArrayRef<StringRef> texts) {
  std::map<std::string, std::vector<StringRef>> forms;
  for (StringRef text : texts)
    forms[withoutNumbers(text)].push_back(text);
  for (auto &[form, rests] : forms) {
    if (3 * rests.size() < 2 * texts.size())
      continue;
    std::string pattern;
    while (!rests.front().empty()) {
      SmallVector<StringRef> tokens;
      for (StringRef &rest : rests)
        tokens.push_back(takeNumberOrCharacter(rest));
      pattern += all_equal(tokens) ? tokens.front() : "*";
    }
    return pattern;
  }
  return "";
}

std::string sharedComment(ArrayRef<StringRef> texts) {
  if (std::string pattern = sharedPattern(texts);
      !pattern.empty() || texts.empty())
    return pattern;
  std::string shared = withoutNumbers(texts.front());
  for (StringRef text : texts) {
    std::string form = withoutNumbers(text);
    auto ends =
        std::mismatch(shared.begin(), shared.end(), form.begin(), form.end());
    shared.erase(ends.first, shared.end());
  }
  size_t space = shared.rfind(' ');
  return space == std::string::npos ? "" : shared.substr(0, space) + " ...";
}

static bool separatesModules(char c) { return c == '.' || c == '/'; }

StringRef modulePattern(StringRef pattern) {
  for (size_t i = pattern.size(); i-- > 0;)
    if (pattern[i] == '*' && (i == 0 || separatesModules(pattern[i - 1])))
      return pattern.take_front(i + 1);
  return "";
}

StringRef matchPrefix(StringRef pattern, StringRef name) {
  StringRef rest = name;
  while (!pattern.empty()) {
    StringRef wanted = takeNumberOrCharacter(pattern);
    StringRef found = takeNumberOrCharacter(rest);
    if (found != wanted &&
        !(wanted == "*" && !found.empty() && isDigit(found.front())))
      return "";
  }
  return name.drop_back(rest.size());
}

StringRef numberedModule(StringRef name) {
  for (size_t i = 0; i < name.size(); ++i)
    if (isDigit(name[i]) && (i == 0 || separatesModules(name[i - 1])))
      return name.take_front(i + name.substr(i).take_while(isDigit).size());
  return "";
}

} // namespace partita::codegen
