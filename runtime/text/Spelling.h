//===- Spelling.h - Spellings that mean the same ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// All text is UTF-8.
// Nothing here throws, so that the compiler can use it too.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TEXT_SPELLING_H
#define PARTITA_RUNTIME_TEXT_SPELLING_H

#include <string>
#include <string_view>

namespace partita {

/// Undoes what web pages, word processors and input methods do to ASCII:
/// no-break and invisible spaces, curly quotes, dashes, full-width forms.
std::string withoutTypography(std::string_view text);

/// The form in which keywords are compared: in lower case, without typography,
/// spaces, '-', '_' and a final period. "All-Reduce" is "allreduce".
std::string foldKeyword(std::string_view text);

inline bool isKeyword(std::string_view text, std::string_view keyword) {
  return text == keyword || foldKeyword(text) == foldKeyword(keyword);
}

/// Hand-written JSON without its comments, trailing commas and typography.
/// Strings and line numbers stay as they are, and so does standard JSON.
std::string standardJson(std::string_view text);

} // namespace partita

#endif // PARTITA_RUNTIME_TEXT_SPELLING_H
