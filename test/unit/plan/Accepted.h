//===- Accepted.h - The result of a parser in a test ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_UNIT_PLAN_ACCEPTED_H
#define PARTITA_TEST_UNIT_PLAN_ACCEPTED_H

#include "llvm/Support/Error.h"
#include "gtest/gtest.h"

/// Returns the value, or fails the test with the parser's message.
template <typename T> T accepted(llvm::Expected<T> result) {
  if (result)
    return std::move(*result);
  ADD_FAILURE() << toString(result.takeError());
  return T();
}

#endif // PARTITA_TEST_UNIT_PLAN_ACCEPTED_H
