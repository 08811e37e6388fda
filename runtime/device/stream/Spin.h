//===- Spin.h - Short waits for other threads -------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DEVICE_STREAM_SPIN_H
#define PARTITA_DEVICE_STREAM_SPIN_H

#include <chrono>
#include <thread>

namespace partita {

/// Waits until `isDone()`, and returns false when that takes longer than a
/// sleeping thread needs to wake up: then one may as well sleep. Gives the core
/// away again and again, so that it is no burden when there are more threads
/// than cores.
template <typename Condition> bool spinUntil(Condition isDone) {
  using Clock = std::chrono::steady_clock;
  constexpr std::chrono::microseconds kLongest{50};
  constexpr int kLooks = 50;
  Clock::time_point begin;
  for (int round = 0;; ++round) {
    for (int i = 0; i < kLooks; ++i)
      if (isDone())
        return true;
    // The first round is over before a clock has been read.
    if (round == 0)
      begin = Clock::now();
    else if (Clock::now() - begin > kLongest)
      return false;
    std::this_thread::yield();
  }
}

} // namespace partita

#endif // PARTITA_DEVICE_STREAM_SPIN_H
