//===- StepSketch.h - A step that has no schedule yet -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The search and the scheduler compare steps before these exist as IR. A sketch
// turns one rank's operations and transfers into actions of the simulator.
// Operations between two events become one launch, which keeps it quick.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_SIMULATOR_STEPSKETCH_H
#define PARTITA_PASSES_ANALYSIS_SIMULATOR_STEPSKETCH_H

#include "llvm/ADT/ArrayRef.h"
#include "llvm/ADT/STLFunctionalExtras.h"
#include <vector>

namespace partita::cost {

class StepSketch {
public:
  /// `ends`: when each operation would end if nothing were waited for.
  explicit StepSketch(llvm::ArrayRef<double> ends) : ends(ends) {}

  /// Appends a transfer to the comm stream. It starts after operation `after`
  /// (-1: at once), and operation `neededBy` of the next step waits for it.
  void communicate(double seconds, int64_t after, int64_t neededBy = -1) {
    transfers.push_back({seconds, after, neededBy, true});
  }

  /// Appends an empty transfer that operation `op` of the same step waits for.
  void drainBefore(int64_t op) { transfers.push_back({0, -1, op, false}); }

  /// Seconds of a step in the steady state. `onWait` learns how long the
  /// compute stream waits for which transfer.
  double simulate(llvm::function_ref<void(size_t, double)> onWait = {}) const;

private:
  struct Transfer {
    double seconds;
    int64_t after, neededBy;
    bool isForNextStep;
  };
  llvm::ArrayRef<double> ends;
  std::vector<Transfer> transfers;
};

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_SIMULATOR_STEPSKETCH_H
