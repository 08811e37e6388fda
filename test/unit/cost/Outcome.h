//===- Outcome.h - Results and their error messages in tests ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_UNIT_COST_OUTCOME_H
#define PARTITA_TEST_UNIT_COST_OUTCOME_H

#include "llvm/Support/Error.h"
#include <optional>
#include <string>

/// Returns the value of `result` if it has one, and stores its message or "".
template <typename T>
std::optional<T> take(llvm::Expected<T> result, std::string &error) {
  std::optional<T> value;
  error = toString(std::move(result).moveInto(value));
  return value;
}

/// Does the same for a list or an optional, which is empty after an error.
template <typename T>
T takeOrEmpty(llvm::Expected<T> result, std::string &error) {
  return take(std::move(result), error).value_or(T());
}

#endif // PARTITA_TEST_UNIT_COST_OUTCOME_H
