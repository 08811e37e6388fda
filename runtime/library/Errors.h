//===- Errors.h - Errors after which a handle is usable ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_LIBRARY_ERRORS_H
#define PARTITA_RUNTIME_LIBRARY_ERRORS_H

#include "partita/types.h"

namespace partita::library {

/// This becomes PARTITA_BAD_CALL.
class BadCall : public Error {
public:
  using Error::Error;
};

/// This becomes PARTITA_BAD_VALUES.
class BadValues : public Error {
public:
  using Error::Error;
};

/// Calls `work`, which changes nothing if it throws, and blames the caller.
template <typename Work> auto checkingCall(const Work &work) {
  try {
    return work();
  } catch (const Error &error) {
    throw BadCall(error.what());
  }
}

} // namespace partita::library

#endif // PARTITA_RUNTIME_LIBRARY_ERRORS_H
