//===- Bound.h - A quick lower bound of a schedule --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_ORDER_BOUND_H
#define PARTITA_PASSES_SCHEDULE_ORDER_BOUND_H

#include "passes/Schedule/Order/Schedule.h"

namespace partita::pipeline {

/// Returns seconds that `schedule(problem)` does not stay below, in a small
/// part of its time. The bound is 0 if a rank has several stages, since the
/// order of its calls then depends on their times.
double lowerBoundOf(const Problem &problem);

} // namespace partita::pipeline

#endif // PARTITA_PASSES_SCHEDULE_ORDER_BOUND_H
