//===- Clock.h - Time that has passed ---------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_BASE_CLOCK_H
#define PARTITA_BASE_CLOCK_H

#include <chrono>

namespace partita {

inline double secondsSince(std::chrono::steady_clock::time_point start) {
  return std::chrono::duration<double>(std::chrono::steady_clock::now() - start)
      .count();
}

} // namespace partita

#endif // PARTITA_BASE_CLOCK_H
