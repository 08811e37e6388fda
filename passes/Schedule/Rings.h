//===- Rings.h - Memory that lasts between calls ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What one call leaves to another, and what is on its way between pipeline
// ranks, exists once for each micro-batch that is alive. Micro-batches pass
// each fragment in order, so the copies form a ring, whose depth follows from
// the schedule.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_RINGS_H
#define PARTITA_PASSES_SCHEDULE_RINGS_H

#include "dialects/SPMD/IR/SPMDDialect.h"
#include <map>
#include <set>

namespace partita {

/// Who uses the bytes of one micro-batch.
struct RingUsers {
  /// By their number among the function's marks.
  std::set<size_t> fragments;
  /// The channel on which they are sent or received; -1 for none.
  int64_t channel = -1;
};

/// So many copies of a range of the arena, one after the other.
struct Ring {
  int64_t begin = 0, bytes = 0, depth = 1;
  bool holdsOneValue = false;
};

/// The rings of one class.
class Rings {
public:
  /// These have no ring, as suits a function that runs from top to bottom.
  Rings() = default;
  /// `marks` are those of the class's step.
  Rings(spmd::ScheduleOp schedule, llvm::ArrayRef<spmd::BeginOp> marks);

  /// Returns the ring for these users, or null if no other micro-batch comes
  /// between them, so that a temporary will do.
  Ring *findOrAdd(const RingUsers &users);

  /// Returns a ring for one saved value alone, which partita-offload can move
  /// to the host. Functions overlay those with equal users and `number`.
  Ring *findOrAddSaved(const RingUsers &users, size_t number);

  /// Places the rings from `begin` on, once their sizes are known, and returns
  /// their end.
  int64_t place(int64_t begin);

  /// Gives a buffer the stride and depth of the ring that it lies in, if any.
  void describe(spmd::BufferOp buffer) const;

private:
  /// A call, or one message of a transfer.
  struct Event {
    std::optional<size_t> fragment;
    int64_t microBatch = 0, channel = -1;
    bool sends = false;
  };

  int64_t countAlive(const RingUsers &users) const;

  std::vector<Event> events;
  int64_t microBatches = 1;
  std::optional<size_t> update;
  /// Positive if calls name their slots. All saved values then share one ring.
  int64_t slots = 0;
  std::map<std::pair<int64_t, std::set<size_t>>, int64_t> depths;
  std::map<std::pair<int64_t, std::set<size_t>>, Ring> rings;
  std::map<std::pair<std::set<size_t>, size_t>, Ring> saved;
  /// All rings that have bytes, by their begin.
  std::map<int64_t, Ring> placed;
};

} // namespace partita

#endif // PARTITA_PASSES_SCHEDULE_RINGS_H
