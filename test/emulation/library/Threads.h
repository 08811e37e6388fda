//===- Threads.h - Threads that nobody waits for ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The threads of streams and of calls in the background end on their own.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_EMULATION_LIBRARY_THREADS_H
#define PARTITA_TEST_EMULATION_LIBRARY_THREADS_H

#include <functional>

namespace emulation {

/// Runs `work` on a thread that is detached from its start. `std::thread` can
/// only detach later, and glibc's pthread_detach reads the thread's descriptor
/// once more after a short thread may have freed it (glibc bug 19951).
void startDetached(std::function<void()> work);

} // namespace emulation

#endif // PARTITA_TEST_EMULATION_LIBRARY_THREADS_H
