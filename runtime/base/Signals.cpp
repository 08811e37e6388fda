//===- Signals.cpp - SIGINT and SIGTERM -------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements Signals.h.
//
//===----------------------------------------------------------------------===//

#include "base/Signals.h"

#include <atomic>
#include <csignal>
#include <unistd.h>

using namespace partita;

/// Lock-free, and therefore safe in a handler.
static std::atomic<int> noted{0}, continued{0}, interrupter{0};

static std::function<void()> busErrorReport;

extern "C" {
/// The signal comes from the thread's own read of file data, when it holds no
/// lock.
static void endOnBusError(int /*number*/) {
  static std::atomic<bool> isEnding{false};
  while (isEnding.exchange(true))
    pause();
  busErrorReport();
  _exit(1);
}

static void noteSignal(int number, siginfo_t *origin, void * /*context*/) {
  if (number == SIGINT &&
      interrupter.exchange(origin->si_pid) == origin->si_pid && noted == SIGINT)
    _exit(128 + number);
  if (number == SIGCONT)
    ++continued;
  else
    noted = number;
}
}

static struct sigaction actionOf(void (*handler)(int)) {
  struct sigaction action = {};
  action.sa_handler = handler;
  action.sa_flags = SA_RESTART;
  return action;
}

void SignalWatch::install(int number, const struct sigaction &action) {
  struct sigaction former = {};
  sigaction(number, &action, &former);
  formerActions.emplace_back(number, former);
  // As under nohup.
  if (former.sa_handler == SIG_IGN && (number == SIGHUP || number == SIGPIPE))
    sigaction(number, &former, nullptr);
}

SignalWatch::SignalWatch() {
  noted = 0;
  struct sigaction noting = {};
  noting.sa_sigaction = noteSignal;
  noting.sa_flags = SA_RESTART | SA_SIGINFO;
  for (int number : kStopSignals)
    install(number, noting);
  for (int number : {SIGCONT, SIGPIPE})
    install(number, noting);
  // A file past its size limit is then an error of the write.
  install(SIGXFSZ, actionOf(SIG_IGN));
}

SignalWatch::~SignalWatch() {
  for (const auto &[number, action] : formerActions)
    sigaction(number, &action, nullptr);
}

void SignalWatch::onBusError(std::function<void()> report) {
  busErrorReport = std::move(report);
  install(SIGBUS, actionOf(endOnBusError));
}

int SignalWatch::continuations() { return continued; }

int SignalWatch::pending() { return noted; }

SignalBlock::SignalBlock() {
  // Unlike SIGPIPE and SIGBUS, these come at any time.
  sigset_t signals;
  sigemptyset(&signals);
  for (int number : kStopSignals)
    sigaddset(&signals, number);
  sigaddset(&signals, SIGCONT);
  pthread_sigmask(SIG_BLOCK, &signals, &former);
}

void SignalBlock::unblock() const {
  pthread_sigmask(SIG_SETMASK, &former, nullptr);
}

SignalThread::SignalThread()
    : thread([ended = end.get_future()] { ended.wait(); }) {}

SignalThread::~SignalThread() {
  unblock();
  end.set_value();
  thread.join();
}
