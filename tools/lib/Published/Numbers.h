//===- Numbers.h - Numbers as text ------------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// How tables spell numbers.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_PUBLISHED_NUMBERS_H
#define PARTITA_TOOLS_LIB_PUBLISHED_NUMBERS_H

#include "llvm/Support/Format.h"
#include "llvm/Support/raw_ostream.h"
#include <string>

namespace partita::published {

inline std::string fixed(double value, int digits) {
  std::string text;
  llvm::raw_string_ostream(text) << llvm::format("%.*f", digits, value);
  return text;
}

} // namespace partita::published

#endif // PARTITA_TOOLS_LIB_PUBLISHED_NUMBERS_H
