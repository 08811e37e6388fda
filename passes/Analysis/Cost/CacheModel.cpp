//===- CacheModel.cpp - What is no longer in the caches -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Cost/CacheModel.h"
#include <algorithm>
#include <cmath>

namespace partita::cost {

void StreamCurve::add(double distance, double secondsPerByte) {
  auto [it, isNew] = points.try_emplace(distance, secondsPerByte);
  it->second = std::min(it->second, secondsPerByte);
  if (auto next = std::next(it); next != points.end())
    it->second = std::min(it->second, next->second);
  for (auto before = it; before != points.begin();) {
    --before;
    before->second = std::min(before->second, it->second);
  }
}

double StreamCurve::farthest() const {
  return points.empty() ? 0 : points.rbegin()->first;
}

double StreamCurve::at(double distance) const {
  if (points.empty())
    return 0;
  auto above = points.lower_bound(distance);
  if (above == points.begin())
    return above->second;
  auto below = std::prev(above);
  if (above == points.end())
    return below->second;
  double share =
      std::log(distance / below->first) / std::log(above->first / below->first);
  return below->second + share * (above->second - below->second);
}

void ReuseStack::touch(
    int64_t begin, int64_t end,
    llvm::function_ref<void(double bytes, double distance)> visit) {
  if (end <= begin)
    return;
  // What has not been found yet, and what is left of the segments passed.
  int64_t missing = end - begin;
  double above = 0;
  std::vector<Segment> passed;
  while (!stack.empty() && missing > 0 && above <= farthest) {
    Segment segment = stack.back();
    stack.pop_back();
    int64_t from = std::max(begin, segment.begin);
    int64_t to = std::min(end, segment.end);
    if (from >= to) {
      above += double(segment.end - segment.begin);
      passed.push_back(segment);
      continue;
    }
    visit(double(to - from), above);
    missing -= to - from;
    for (Segment rest :
         {Segment{to, segment.end}, Segment{segment.begin, from}})
      if (rest.begin < rest.end) {
        above += double(rest.end - rest.begin);
        passed.push_back(rest);
      }
  }
  if (missing > 0) {
    visit(double(missing), HUGE_VAL);
    // All that is deeper is as far away as what was never used.
    stack.clear();
  }
  stack.insert(stack.end(), passed.rbegin(), passed.rend());
  stack.push_back({begin, end});
}

} // namespace partita::cost
