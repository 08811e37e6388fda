//===- ListScheduler.h - One order of all calls and messages ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_ORDER_LISTSCHEDULER_H
#define PARTITA_PASSES_SCHEDULE_ORDER_LISTSCHEDULER_H

#include "passes/Schedule/Order/Clock.h"

namespace partita::pipeline {

/// When a rank waits although it could go on. No choice suits all problems.
struct Patience {
  /// A transfer waits for this share of a message's time, if that message can
  /// then join it. This keeps both directions of a port busy.
  double forMessages = 0;
  /// A rank with collectives delays a call by this share of its time, if a peer
  /// with less work is then free for a transfer. For a peer with more work it
  /// always waits.
  double forPeers = 0;
};

/// Simulates a step, and returns its calls by their ends and its messages by
/// their beginnings, so that a receive is issued before the call that it
/// overlaps. Without `orders`, each rank runs the most urgent call that is
/// ready and within the limits of its stage. Fails as `placeTransfers` does.
std::optional<std::vector<Entry>> listSchedule(const Problem &problem,
                                               const CallOrders *orders,
                                               Patience patience,
                                               std::vector<Blocked> *cycle);

} // namespace partita::pipeline

#endif // PARTITA_PASSES_SCHEDULE_ORDER_LISTSCHEDULER_H
