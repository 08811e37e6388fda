//===- LoopOverlap.cpp - Overlap between the calls of a schedule ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/LoopOverlap.h"
#include "passes/Schedule/ArenaPlanner.h"

using namespace mlir;
using namespace partita;

/// Appends the temporaries of `memory` other than `moved` to `uses`.
static void addUses(FunctionMemory &memory, const Storage *moved,
                    function_ref<int64_t(const Storage &)> distanceOf,
                    std::vector<ArenaUse> &uses) {
  for (const Storage *other : memory.getTemporaries())
    if (other != moved && other->bytes > 0)
      uses.push_back({other->offset,
                      other->offset + spmd::alignUp(other->bytes),
                      distanceOf(*other)});
}

/// Finds bytes for the gather `task` that are free from behind the task `after`
/// until the next call has read them.
static std::optional<int64_t> findRoomForPrefetch(const LoopMemory &of,
                                                  size_t task, size_t after) {
  std::vector<ArenaUse> uses;
  int64_t issued = of.loop->getTimeline()[after].start, bytes = 0;
  for (FunctionMemory *memory : {of.loop, of.last}) {
    const Timeline &timeline = memory->getTimeline();
    if (task >= timeline.size())
      return std::nullopt;
    const TimedTask &gather = timeline[task];
    if (gather.kind != TimedTask::gather || gather.start >= 0 ||
        gather.fragment != 0 || !gather.isRead ||
        gather.bucket != of.loop->getTimeline()[task].bucket)
      return std::nullopt;
    const Storage &bucket = memory->bucketOf(gather);
    bool isLoop = memory == of.loop;
    if (isLoop && bucket.last > issued)
      return std::nullopt;
    bytes = bucket.bytes;
    addUses(
        *memory, &bucket,
        [&](const Storage &other) -> int64_t {
          bool isBusy =
              other.first <= bucket.last || (isLoop && other.last > issued);
          return isBusy ? -1 : 0;
        },
        uses);
  }
  return findQuietestOffset(std::move(uses), bytes, of.begin, of.end);
}

/// Issues the gather `task` behind the task `after`, if all classes have room.
static bool tryPrefetch(ArrayRef<LoopMemory> classes, size_t task,
                        size_t after) {
  SmallVector<int64_t> offsets;
  for (const LoopMemory &each : classes)
    if (std::optional<int64_t> offset = findRoomForPrefetch(each, task, after))
      offsets.push_back(*offset);
    else
      return false;
  for (auto [each, offset] : llvm::zip_equal(classes, offsets)) {
    each.loop->takePrefetched(task, offset);
    each.last->takePrefetched(task, offset);
    each.loop->addPrefetch(task, after);
  }
  return true;
}

static void planPrefetches(ArrayRef<LoopMemory> classes) {
  // All classes of a stage have the same tasks in the same order.
  const Timeline &timeline = classes.front().loop->getTimeline();
  if (timeline.empty())
    return;
  // A prefetch overtakes the last sends, but no gather of its own call.
  size_t after = timeline.size() - 1;
  while (after > 0 && timeline[after].kind == TimedTask::send &&
         timeline.size() - after <= kBucketsInFlight)
    --after;
  // Behind the final send, a prefetch would gain nothing.
  size_t spare = timeline.back().kind == TimedTask::send ? 1 : 0;
  for (size_t task = 0;
       task < kBucketsInFlight && after + spare < timeline.size(); ++after)
    if (tryPrefetch(classes, task, after))
      ++task;
}

/// Moves the buckets of the sends that outlast a backward call to where the
/// next call touches them as late as possible.
static void moveLastSends(const LoopMemory &of) {
  for (const TimedTask &task : llvm::reverse(of.loop->getTimeline())) {
    if (task.kind != TimedTask::send || task.done != TimedTask::kEnd)
      continue;
    Storage &bucket = of.loop->bucketOf(task);
    std::vector<ArenaUse> uses;
    addUses(
        *of.loop, &bucket,
        [&](const Storage &other) {
          return other.last >= bucket.first ? -1 : other.first;
        },
        uses);
    bucket.offset =
        findQuietestOffset(std::move(uses), bucket.bytes, of.begin, of.end)
            .value_or(bucket.offset);
  }
}

void partita::overlapCalls(ArrayRef<LoopMemory> classes) {
  planPrefetches(classes);
  llvm::for_each(classes, moveLastSends);
}
