//===- Nccl.cpp - Rings over nodes with several GPUs ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The closed form.
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Published/Nccl.h"
#include "passes/Analysis/Cost/Collectives.h"
#include <algorithm>

namespace partita::published {

/// Microseconds, from the same place as those of the header.
constexpr double kLaunch = 8.4, kNetworkStep = 14.0;

double allReduceSeconds(const Ring &ring, double bytes) {
  int64_t ranks = ring.nodes * ring.perNode;
  if (ranks < 2)
    return 0;
  double steps = 2 * double(ranks - 1);
  double between = ring.nodes > 1 ? std::min(2 * double(ring.nodes), steps) : 0;
  double latency =
      kLaunch + between * kNetworkStep + (steps - between) * ring.insideStep;
  return 1e-6 * latency +
         cost::allReduceInRing(bytes, ranks, {0, 1 / ring.rate});
}

} // namespace partita::published
