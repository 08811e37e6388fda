//===- Signals.h - SIGINT and SIGTERM ---------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The handler notes the signal; the training loop looks at step borders,
// where all ranks agree to stop.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_BASE_SIGNALS_H
#define PARTITA_BASE_SIGNALS_H

#include <csignal>
#include <functional>
#include <future>
#include <thread>
#include <utility>
#include <vector>

namespace partita {

/// Each of these signals asks a run to save and end.
constexpr int kStopSignals[] = {SIGINT,  SIGTERM, SIGHUP,
                                SIGUSR1, SIGUSR2, SIGXCPU};

/// Notes the signals that ask a process to end from now on, and restores the
/// former behaviour at the end. A second SIGINT from the same sender ends the
/// process at once. One from another sender does not, since a scheduler may
/// signal both this process and its parent, which passes the signal on.
class SignalWatch {
public:
  SignalWatch();
  SignalWatch(const SignalWatch &) = delete;
  SignalWatch &operator=(const SignalWatch &) = delete;
  ~SignalWatch();

  /// The signal that has come, or 0.
  static int pending();
  /// How often SIGCONT has come, by which launchers announce SIGTERM.
  static int continuations();

  /// A thread that reads a mapped file which has shrunk or become unreadable
  /// calls `report`; then the process exits with 1.
  void onBusError(std::function<void()> report);

private:
  void install(int number, const struct sigaction &action);

  std::vector<std::pair<int, struct sigaction>> formerActions;
};

/// Blocks the signals from other processes in the calling thread while it
/// lives. A thread that is started meanwhile blocks them for ever.
class SignalBlock {
public:
  SignalBlock();
  SignalBlock(const SignalBlock &) = delete;
  SignalBlock &operator=(const SignalBlock &) = delete;
  ~SignalBlock() { unblock(); }

  /// Gives the calling thread the former mask; a child needs that before exec.
  void unblock() const;

private:
  sigset_t former;
};

/// Runs the handlers of signals from other processes on an idle thread. The
/// calling thread blocks them, and so do all that it starts from now on.
///
/// The GEMM kernels of oneDNN before 3.11.2 point the stack into a buffer on
/// the heap, where a handler's frame overwrites what lies below (oneDNN issue
/// 4845).
class SignalThread {
public:
  SignalThread();
  SignalThread(const SignalThread &) = delete;
  SignalThread &operator=(const SignalThread &) = delete;
  ~SignalThread();

  void unblock() const { block.unblock(); }

private:
  std::promise<void> end;
  /// The thread starts before the block, and so takes the signals.
  std::thread thread;
  SignalBlock block;
};

} // namespace partita

#endif // PARTITA_BASE_SIGNALS_H
