//===- WorkQueue.cpp - A thread that does work in order ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements WorkQueue.h.
//
//===----------------------------------------------------------------------===//

#include "device/stream/WorkQueue.h"

#include "device/stream/Spin.h"

#include <algorithm>

using namespace partita;

//===----------------------------------------------------------------------===//
// Waiting
//===----------------------------------------------------------------------===//

void Progress::advanceTo(std::uint64_t target) {
  // Woken under the lock: whoever sees the new value may destroy this object,
  // and the destructor takes the lock.
  std::lock_guard<std::mutex> lock(mutex);
  if (count.load(std::memory_order_relaxed) >= target)
    return;
  count.store(target, std::memory_order_release);
  if (target < awaited)
    return;
  awaited = kNobody;
  moved.notify_all();
}

void Progress::await(std::uint64_t target, const Failure &failure) {
  if (spinUntil([&] { return value() >= target; }))
    return;
  std::unique_lock<std::mutex> lock(mutex);
  while (value() < target) {
    failure.check();
    awaited = std::min(awaited, target);
    moved.wait_for(lock, Failure::pollInterval);
  }
}

void Progress::await(std::uint64_t target) {
  std::unique_lock<std::mutex> lock(mutex);
  while (value() < target) {
    awaited = std::min(awaited, target);
    moved.wait(lock);
  }
}

//===----------------------------------------------------------------------===//
// The queue
//===----------------------------------------------------------------------===//

WorkQueue::WorkQueue(int rank, Failure &failure, std::function<void()> begin)
    : rank(rank), failure(failure), begin(std::move(begin)) {
  thread = std::thread([this] { serve(); });
}

WorkQueue::~WorkQueue() {
  {
    std::lock_guard<std::mutex> lock(mutex);
    closing = true;
  }
  arrived.notify_one();
  thread.join();
}

void WorkQueue::hold(const char *name, std::function<void()> work) {
  std::lock_guard<std::mutex> lock(mutex);
  // What the thread has been told of stays with it.
  isHeld = isHeld || (tasks.empty() && !isBusy);
  tasks.push_back({name, std::move(work)});
  ++added;
}

void WorkQueue::start() {
  {
    std::lock_guard<std::mutex> lock(mutex);
    if (!isHeld)
      return;
    isHeld = false;
    if (tasks.empty())
      return;
    turn.expect(Turn::Clock::now());
  }
  arrived.notify_one();
}

void WorkQueue::await(Progress &progress, std::uint64_t target) {
  struct Leave {
    explicit Leave(Turn &turn) : turn(turn) { turn.leave(true); }
    ~Leave() { turn.leave(false); }
    Turn &turn;
  } left(turn);
  progress.await(target, failure);
}

void WorkQueue::sync() {
  // Only one thread adds, so `added` cannot move meanwhile.
  start();
  await(done, added);
  failure.check();
}

bool WorkQueue::doNext() {
  std::unique_lock<std::mutex> lock(mutex);
  if (isBusy || tasks.empty())
    return false;
  doFirst(lock);
  return true;
}

void WorkQueue::leaveRest() {
  {
    std::lock_guard<std::mutex> lock(mutex);
    if (isHeld || tasks.empty())
      return;
  }
  arrived.notify_one();
}

void WorkQueue::doFirst(std::unique_lock<std::mutex> &lock) {
  Task task = std::move(tasks.front());
  tasks.pop_front();
  isBusy = true;
  lock.unlock();
  // After a failure the queue is emptied without doing the work: nothing may
  // wait for ranks that are gone.
  try {
    failure.check();
    task.work();
  } catch (const JobEnded &) {
  } catch (const std::exception &error) {
    failure.raise(rank, std::string(task.name) + ": " + error.what());
  }
  task.work = nullptr;
  done.advanceTo(done.value() + 1);
  lock.lock();
  isBusy = false;
}

void WorkQueue::serve() {
  Turn::mine = &turn;
  try {
    begin();
  } catch (const std::exception &error) {
    failure.raise(rank, error.what());
  }
  std::unique_lock<std::mutex> lock(mutex);
  for (;;) {
    arrived.wait(lock, [this] {
      return closing || (!tasks.empty() && !isBusy && !isHeld);
    });
    turn.take();
    if (tasks.empty())
      return;
    doFirst(lock);
  }
}
