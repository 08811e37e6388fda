//===- Turn.h - Who waits for a core ----------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Where all cores compute, a thread that communicates has to share one. It
// needs the core for some microseconds now and then, and what it does not do
// then stands still, on other machines too. Schedulers share time fairly, not
// quickly: Linux may let a woken thread wait for a tick, 4 ms. So whoever
// computes looks between two kernels whether that thread is late, and gives it
// the core.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DEVICE_STREAM_TURN_H
#define PARTITA_DEVICE_STREAM_TURN_H

#include <atomic>
#include <chrono>
#include <cstdint>
#include <limits>
#include <thread>

namespace partita {

/// Since when a thread wants a core that it has not got.
class Turn {
public:
  using Clock = std::chrono::steady_clock;

  /// The thread has been woken up, or will be at that time.
  void expect(Clock::time_point time) {
    wanted.store(time.time_since_epoch().count(), std::memory_order_relaxed);
  }
  /// It runs.
  void take() { wanted.store(kNever, std::memory_order_relaxed); }

  /// Gives the core away when the thread has not got one in time; by another
  /// thread.
  void offer() const {
    // What waking up takes where a core is idle.
    constexpr std::chrono::microseconds kUsual{5};
    std::int64_t since = wanted.load(std::memory_order_relaxed);
    if (since != kNever &&
        since < (Clock::now() - kUsual).time_since_epoch().count())
      std::this_thread::yield();
  }

  /// Whoever offers the core waits for the thread, and needs none meanwhile.
  void leave(bool waits) { isCoreFree.store(waits, std::memory_order_relaxed); }
  /// Whether nobody of its rank would compute where the calling thread looks
  /// again and again.
  static bool isAlone() {
    if (isAlwaysComputing.load(std::memory_order_relaxed))
      return false;
    return !mine || mine->isCoreFree.load(std::memory_order_relaxed);
  }
  /// Lets the threads of the process behave as if their ranks computed all the
  /// time, to find out what they take of the processors then.
  static inline std::atomic<bool> isAlwaysComputing{false};

  /// Lets the calling thread sleep.
  static void nap(std::chrono::microseconds time) {
    if (!mine)
      return std::this_thread::sleep_for(time);
    mine->expect(Clock::now() + time);
    std::this_thread::sleep_for(time);
    mine->take();
  }

  /// Lets others of the calling thread's core run, if there are any.
  static void yield() {
    if (!mine)
      return std::this_thread::yield();
    mine->expect(Clock::now());
    std::this_thread::yield();
    mine->take();
  }

  /// The calling thread's; null where nobody looks.
  static inline thread_local Turn *mine = nullptr;

private:
  static constexpr std::int64_t kNever =
      std::numeric_limits<std::int64_t>::max();

  std::atomic<std::int64_t> wanted{kNever};
  std::atomic<bool> isCoreFree{false};
};

} // namespace partita

#endif // PARTITA_DEVICE_STREAM_TURN_H
