//===- CallOrders.h - Orders of calls that need no times --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_ORDER_CALLORDERS_H
#define PARTITA_PASSES_SCHEDULE_ORDER_CALLORDERS_H

#include "passes/Schedule/Order/Schedule.h"

namespace partita::pipeline {

/// The order in which a rank's fragments work on one micro-batch: forward
/// through its stages, backward, and then their weight gradients.
std::vector<Fragment> fragmentsOf(const Problem &problem, int64_t rank);

/// The most micro-batches that a stage may have between its forward and its
/// backward call, and between its forward and its weights call.
struct StageLimits {
  int64_t untilBackward = 1, untilWeights = 1;
};
std::vector<StageLimits> limitsOf(const Problem &problem);

/// Returns the position of a forward or backward call in the steady state of a
/// pipeline in which each stage has a rank of its own. It grows along every
/// dependency, so any ranks that follow it agree with each other.
int64_t positionOf(const Problem &problem, const Call &call);

/// Orders calls by their positions. For one stage on each rank this is GPipe,
/// 1F1B or ZB-H1.
CallOrders periodicOrders(const Problem &problem);

/// Returns Megatron's interleaved 1F1B (Narayanan et al., SC'21) or ZB-V (Qi et
/// al., NeurIPS'24), if the problem has the settings for one of them.
std::optional<CallOrders> publishedOrders(const Problem &problem);

} // namespace partita::pipeline

#endif // PARTITA_PASSES_SCHEDULE_ORDER_CALLORDERS_H
