//===- Bound.cpp - A quick lower bound of a schedule ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The bound is the longest path through the calls and their messages, as if no
// message ever waited for a port or a stream.
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Order/Bound.h"
#include "passes/Schedule/Order/CallOrders.h"
#include "passes/Schedule/Order/Clock.h"
#include "llvm/ADT/STLExtras.h"

namespace partita::pipeline {

double lowerBoundOf(const Problem &given) {
  if (int64_t(given.placement.size()) != given.numRanks())
    return 0;
  Problem problem = withExactTimes(given);
  CallOrders orders = periodicOrders(problem);
  // It only says which channels a call has, and how long the call takes.
  const Clock clock(problem);
  std::vector<std::vector<double>> arrivals(problem.channels.size());
  std::vector<double> ends(orders.size());
  auto tryRun = [&](const Call &call, double &end) {
    double begin = end;
    for (int64_t channel : clock.channelsTo(call)) {
      const Clock::Route &route = clock.route(channel);
      if (!route.carries(call.microBatch))
        continue;
      auto index = size_t(call.microBatch - route.first);
      if (index >= arrivals[channel].size())
        return false;
      begin = std::max(begin, arrivals[channel][index]);
    }
    end = begin + clock.secondsOf(call.kind, call.stage);
    for (int64_t channel : clock.channelsFrom(call))
      if (clock.route(channel).carries(call.microBatch))
        arrivals[channel].push_back(end + problem.channels[channel].seconds +
                                    problem.channels[channel].latency);
    return true;
  };
  std::vector<size_t> done(orders.size());
  for (bool hasRun = true; std::exchange(hasRun, false);)
    for (auto [calls, next, end] : llvm::zip_equal(orders, done, ends))
      for (; next < calls.size() && tryRun(calls[next], end); ++next)
        hasRun = true;
  for (auto [end, update] : llvm::zip(ends, problem.updateSeconds))
    end += update;
  return *llvm::max_element(ends);
}

} // namespace partita::pipeline
