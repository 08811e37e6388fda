//===- Waiting.h - Why devices wait -----------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_SIMULATOR_WAITING_H
#define PARTITA_PASSES_ANALYSIS_SIMULATOR_WAITING_H

#include "passes/Analysis/Simulator/Simulator.h"

namespace partita::cost {

/// Returns the share of the step in which a rank does not compute, as the mean
/// over all ranks but servers.
double waitingShareOf(const std::vector<SimClass> &classes,
                      const Simulation &simulation);

/// Divides the waiting into three shares of the step.
struct WaitingCause {
  /// What the step would lose if communication took no time.
  double communication = 0;
  /// What the busiest class would then still wait: in a pipeline its bubbles.
  double bubbles = 0;
  /// What the other ranks wait longer than the busiest class.
  double imbalance = 0;
  size_t busiestClass = 0;

  /// The calls that ranks wait for longest while bytes move.
  SimTraffic traffic = SimTraffic::other;
  llvm::StringRef collective;
  bool isBetweenNodes = false;
  /// Whether these calls spend more time on latency than on their bytes.
  bool isLatency = false;
};

/// This simulates the step once more.
WaitingCause causeOfWaiting(const std::vector<SimClass> &classes,
                            const Simulation &simulation);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_SIMULATOR_WAITING_H
