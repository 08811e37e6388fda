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

/// Those that are watched and come at any time, unlike SIGPIPE and SIGBUS.
constexpr int kExternalSignals[] = {SIGINT,  SIGTERM, SIGHUP, SIGUSR1,
                                    SIGUSR2, SIGXCPU, SIGCONT};

/// Lock-free, and therefore safe in a handler.
static std::atomic<int> noted{0}, continued{0};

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

static void noteSignal(int number) {
  if (number == SIGINT && noted == SIGINT)
    _exit(128 + number);
  if (number == SIGCONT)
    ++continued;
  else
    noted = number;
}
}

SignalWatch::SignalWatch() {
  noted = 0;
  auto watch = [this](int number) {
    auto *former = std::signal(number, noteSignal);
    formerHandlers.emplace_back(number, former);
    // As under nohup.
    if (former == SIG_IGN && (number == SIGHUP || number == SIGPIPE))
      std::signal(number, SIG_IGN);
  };
  for (int number : kExternalSignals)
    watch(number);
  watch(SIGPIPE);
  // A file past its size limit is then an error of the write.
  formerHandlers.emplace_back(SIGXFSZ, std::signal(SIGXFSZ, SIG_IGN));
}

SignalWatch::~SignalWatch() {
  for (auto [number, handler] : formerHandlers)
    std::signal(number, handler);
}

void SignalWatch::onBusError(std::function<void()> report) {
  busErrorReport = std::move(report);
  formerHandlers.emplace_back(SIGBUS, std::signal(SIGBUS, endOnBusError));
}

int SignalWatch::continuations() { return continued; }

int SignalWatch::pending() { return noted; }

SignalThread::SignalThread()
    : thread([ended = end.get_future()] { ended.wait(); }) {
  sigset_t signals;
  sigemptyset(&signals);
  for (int number : kExternalSignals)
    sigaddset(&signals, number);
  pthread_sigmask(SIG_BLOCK, &signals, &former);
}

SignalThread::~SignalThread() {
  unblock();
  end.set_value();
  thread.join();
}

void SignalThread::unblock() const {
  pthread_sigmask(SIG_SETMASK, &former, nullptr);
}
