//===- Driver.h - Runs the ranks of a handle --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_LIBRARY_DRIVER_H
#define PARTITA_RUNTIME_LIBRARY_DRIVER_H

#include "device/stream/WorkQueue.h"
#include "library/LibraryRank.h"

namespace partita::library {

/// Has one rank, or all. The first works on the calling thread, whose OpenMP
/// threads it shares, and each other has a thread of its own.
class Driver {
public:
  Driver(const Model &model, const PartitaOptions &options);
  Driver(const Driver &) = delete;
  Driver &operator=(const Driver &) = delete;
  ~Driver();

  std::size_t size() const { return ranks.size(); }
  template <typename Kind> Kind &rank(std::size_t place) {
    return static_cast<Kind &>(*ranks[place]);
  }

  using Work = std::function<void(std::size_t place)>;
  /// Does work that does not communicate, for one rank after the other.
  void inTurn(const Work &work);
  /// Does the work of all ranks at once. If it fails, nothing of it is still
  /// running when this throws. Ranks may throw `BadCall` or `BadValues` only
  /// when no other waits for them.
  void together(const Work &work);

  /// Throws the failure of an earlier call.
  void requireIntact() const;

  const WeightSource source;

private:
  void onThreads(const Work &work);
  void drain();
  void close() noexcept;

  const Program &program;
  Failure failure;
  /// The threads must go on after a failure, to close their ranks.
  Failure neverRaised;
  std::vector<Seat> seats;
  std::vector<std::unique_ptr<LibraryRank>> ranks;
  std::deque<WorkQueue> threads;
};

} // namespace partita::library

#endif // PARTITA_RUNTIME_LIBRARY_DRIVER_H
