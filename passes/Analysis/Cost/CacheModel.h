//===- CacheModel.h - What is no longer in the caches -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A kernel takes longer when its operands have left the caches, which depends
// on how many other bytes were used since: the stack distance of Mattson,
// Gecsei, Slutz and Traiger, "Evaluation techniques for storage hierarchies",
// IBM Systems Journal 9 (1970). A scheduled program says exactly which bytes of
// its arena every action uses, and a calibration how long a byte takes at which
// distance.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_COST_CACHEMODEL_H
#define PARTITA_PASSES_ANALYSIS_COST_CACHEMODEL_H

#include "llvm/ADT/STLFunctionalExtras.h"
#include <cstdint>
#include <map>
#include <vector>

namespace partita::cost {

/// Seconds that reading or writing a byte takes, by the bytes that were used
/// since it was used last.
class StreamCurve {
public:
  /// What was measured; both are positive.
  void add(double distance, double secondsPerByte);
  bool empty() const { return points.empty(); }
  /// Beyond this distance nothing changes.
  double farthest() const;
  /// Between two points along the line in the logarithm of the distance. Never
  /// less than at a smaller distance: what disturbs a measurement makes it
  /// longer, so that a shorter one at a larger distance is right.
  double at(double distance) const;

private:
  /// By distance, seconds never decreasing.
  std::map<double, double> points;
};

/// Memory in the order of its last use.
class ReuseStack {
public:
  /// Distances above `farthest` bytes are told as infinite.
  explicit ReuseStack(double farthest) : farthest(farthest) {}

  /// Bytes [begin, end) are used. `visit` gets how many of them were used at
  /// which distance.
  void touch(int64_t begin, int64_t end,
             llvm::function_ref<void(double bytes, double distance)> visit);

private:
  struct Segment {
    int64_t begin, end;
  };
  double farthest;
  /// The last used is the last one. They do not overlap.
  std::vector<Segment> stack;
};

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_COST_CACHEMODEL_H
