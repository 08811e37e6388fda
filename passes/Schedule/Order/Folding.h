//===- Folding.h - Loops in the actions of a rank ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_ORDER_FOLDING_H
#define PARTITA_PASSES_SCHEDULE_ORDER_FOLDING_H

#include "passes/Schedule/Order/Schedule.h"

namespace partita::pipeline {

/// The actions [begin, begin + size), and `trips - 1` repetitions of them on
/// the following micro-batches.
struct Stretch {
  size_t begin = 0, size = 0;
  int64_t trips = 1;
};

/// Divides a rank's actions into stretches that can be an `spmd.repeat`, and
/// those between them. No call of the last micro-batch is repeated.
std::vector<Stretch> fold(llvm::ArrayRef<Action> actions, int64_t microBatches);

} // namespace partita::pipeline

#endif // PARTITA_PASSES_SCHEDULE_ORDER_FOLDING_H
