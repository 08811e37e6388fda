//===- Parallel.h - Work on several cores -----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_BASE_PARALLEL_H
#define PARTITA_RUNTIME_BASE_PARALLEL_H

#include <cstdint>
#include <functional>

namespace partita {

/// Calls `work` for each index below `count`, on up to `threads` threads, of
/// which the caller's is one. Throws what the lowest failing index has thrown.
void forEachInParallel(std::int64_t count, int threads,
                       const std::function<void(std::int64_t)> &work);

} // namespace partita

#endif // PARTITA_RUNTIME_BASE_PARALLEL_H
