//===- WorkQueue.h - A thread that does work in order -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What comm streams are made of where the host communicates. Waiting never
// burns a core for long: waiters spin for some microseconds, then sleep on a
// condition variable.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DEVICE_STREAM_WORKQUEUE_H
#define PARTITA_DEVICE_STREAM_WORKQUEUE_H

#include "partita/backend.h"

#include "device/stream/Turn.h"

#include <atomic>
#include <condition_variable>
#include <deque>
#include <limits>
#include <mutex>
#include <thread>

namespace partita {

/// A number that only grows and that threads can wait for.
class Progress {
public:
  /// Lets a thread that is just waking others get out of the way.
  ~Progress() { std::lock_guard<std::mutex> lock(mutex); }

  std::uint64_t value() const { return count.load(std::memory_order_acquire); }

  void advanceTo(std::uint64_t target);

  /// Returns when value() >= target; throws `JobEnded` after a failure.
  void await(std::uint64_t target, const Failure &failure);

  /// The same for targets that are reached after a failure, too.
  void await(std::uint64_t target);

private:
  static constexpr std::uint64_t kNobody =
      std::numeric_limits<std::uint64_t>::max();

  std::atomic<std::uint64_t> count{0};
  std::mutex mutex;
  std::condition_variable moved;
  /// The smallest that somebody sleeps for: waking them up for less would cost
  /// more than a small call takes.
  std::uint64_t awaited = kNobody;
};

/// A thread with a first-in-first-out queue, to which one other thread adds.
/// After a failure the queue is emptied without doing the work.
///
/// The one who adds may do the work itself rather than wait for it: to wake a
/// thread up and to be woken up by it takes longer than a small call.
class WorkQueue {
public:
  /// `begin` is the first thing that the thread does. What work throws becomes
  /// the failure of rank `rank`.
  WorkQueue(int rank, Failure &failure, std::function<void()> begin);
  WorkQueue(const WorkQueue &) = delete;
  WorkQueue &operator=(const WorkQueue &) = delete;
  ~WorkQueue();

  /// `name` is a string literal that messages use.
  void add(const char *name, std::function<void()> work) {
    hold(name, std::move(work));
    start();
  }

  /// Adds work that the thread does not begin before `start`.
  void hold(const char *name, std::function<void()> work);
  void start();

  /// Does work that has been added, in its order and unless the thread is at
  /// it, until `isDone()` or nothing is left to begin. By the one who adds.
  template <typename Condition> void help(Condition isDone) {
    bool hasHelped = false;
    while (!isDone() && doNext())
      hasHelped = true;
    if (hasHelped)
      leaveRest();
  }

  /// Lets the thread have the caller's core if it waits for one. Returns
  /// whether it has something to do; by the one who adds.
  bool offerCore() const {
    if (done.value() == added)
      return false;
    turn.offer();
    return true;
  }

  /// Returns when `progress` has come to `target`, which the thread's work will
  /// bring it to; throws `JobEnded` after a failure. By the one who adds.
  void await(Progress &progress, std::uint64_t target);

  /// Returns when all work is done that has been added; throws `JobEnded` after
  /// a failure.
  void sync();
  /// Returns when nothing is left: it is done or, after a failure, dropped.
  void finish() noexcept {
    start();
    done.await(added);
  }

private:
  struct Task {
    const char *name;
    std::function<void()> work;
  };

  void serve();
  /// Does the next task, if there is one and nobody is at work.
  bool doNext();
  /// Returns with the lock that it is given.
  void doFirst(std::unique_lock<std::mutex> &lock);
  /// The thread may have found somebody at work and gone to sleep.
  void leaveRest();

  const int rank;
  Failure &failure;
  const std::function<void()> begin;

  std::mutex mutex;
  std::condition_variable arrived;
  std::deque<Task> tasks;
  bool closing = false;
  /// Whether somebody does a task; whether the thread leaves them alone.
  bool isBusy = false, isHeld = false;
  std::uint64_t added = 0;
  Progress done;
  Turn turn;
  std::thread thread;
};

} // namespace partita

#endif // PARTITA_DEVICE_STREAM_WORKQUEUE_H
