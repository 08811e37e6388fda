//===- Barriers.h - A count of block barriers -------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_EMULATION_LIBRARY_BARRIERS_H
#define PARTITA_TEST_EMULATION_LIBRARY_BARRIERS_H

#include <cstdint>

namespace emulation {

/// How often all threads of a block have met at `__syncthreads` so far.
std::int64_t barriersPassed();

} // namespace emulation

#endif // PARTITA_TEST_EMULATION_LIBRARY_BARRIERS_H
