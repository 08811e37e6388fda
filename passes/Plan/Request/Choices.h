//===- Choices.h - Enums that options spell ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Such an enum has a function `choicesOf` beside it, which returns the
// spellings of its enumerators in order, joined by '|'.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_REQUEST_CHOICES_H
#define PARTITA_PASSES_PLAN_REQUEST_CHOICES_H

#include "llvm/ADT/StringRef.h"

namespace partita {

template <typename Enum> llvm::StringRef spellingOf(Enum value) {
  llvm::StringRef rest = choicesOf(value);
  for (int i = 0; i < int(value); ++i)
    rest = rest.split('|').second;
  return rest.split('|').first;
}

/// Sets `value` to the enumerator that `text` spells. Returns false if there is
/// none.
template <typename Enum> bool parseChoice(llvm::StringRef text, Enum &value) {
  for (size_t i = 0; i <= choicesOf(value).count('|'); ++i)
    if (spellingOf(Enum(i)) == text) {
      value = Enum(i);
      return true;
    }
  return false;
}

} // namespace partita

#endif // PARTITA_PASSES_PLAN_REQUEST_CHOICES_H
