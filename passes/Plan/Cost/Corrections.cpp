//===- Corrections.cpp - Calibrating an estimate by schedules -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Cost/Corrections.h"

#include <algorithm>
#include <cmath>

namespace partita::planner {

void Corrections::addArena(TransientBytes estimated, double bytes) {
  double &noted = arenas[estimated.ofSamples];
  noted = std::max(noted, bytes);
  double most = 0;
  for (auto &entry : arenas)
    entry.second = most = std::max(most, entry.second);
}

double Corrections::expect(TransientBytes estimated) const {
  if (arenas.empty())
    return memoryFactor * estimated.total();
  // An arena is the largest of several sums that are linear in the micro-batch.
  // So it lies below the line between two known arenas, and above it elsewhere.
  constexpr double kSag = 1.15, kLeastSlope = 0.5, kLeastSpan = 1.2;
  double x = estimated.ofSamples;
  auto next = arenas.lower_bound(x);
  if (next != arenas.end() && next->first == x)
    return next->second;
  if (next == arenas.begin())
    return next->second * x / next->first;
  auto [lastX, lastBytes] = *std::prev(next);
  if (next != arenas.end())
    return lastBytes + (next->second - lastBytes) *
                           std::pow((x - lastX) / (next->first - lastX), kSag);
  auto [firstX, firstBytes] = *arenas.begin();
  double slope = lastX > kLeastSpan * firstX
                     ? (lastBytes - firstBytes) / (lastX - firstX)
                     : kLeastSlope * std::min(1.0, lastBytes / (lastX + 1));
  return lastBytes + slope * (x - lastX);
}

} // namespace partita::planner
