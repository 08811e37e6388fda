//===- Rings.cpp - Memory that lasts between calls ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Rings.h"
#include "dialects/SPMD/IR/StepOrder.h"

using namespace mlir;
using namespace partita;

Rings::Rings(spmd::ScheduleOp schedule, ArrayRef<spmd::BeginOp> marks) {
  if (!dist::PipelineAttr::of(schedule)) {
    slots = schedule.getNumSlots();
    return;
  }
  microBatches = schedule.getNumMicroBatches();
  std::map<std::pair<spmd::FragmentKind, int64_t>, size_t> numbers;
  for (spmd::BeginOp mark : marks)
    numbers.try_emplace({mark.getKind(), mark.getStage()}, numbers.size());
  for (const spmd::FragmentRun &run : spmd::unroll(schedule, microBatches)) {
    if (!run.kind) {
      auto transfer = cast<spmd::TransferOp>(run.actions.front());
      for (auto each : transfer.getMessages().getAsRange<spmd::MessageAttr>())
        events.push_back({std::nullopt, each.getBatch() + run.microBatch,
                          each.getChannel(),
                          each.getDirection() == spmd::Direction::send});
      continue;
    }
    auto number = numbers.find({*run.kind, run.stage});
    if (number == numbers.end())
      continue;
    bool isUpdate = run.kind == spmd::FragmentKind::update;
    if (isUpdate)
      update = number->second;
    events.push_back(
        {number->second, isUpdate ? microBatches - 1 : run.microBatch});
  }
}

/// Returns the most micro-batches that need the bytes at once; 0 if they could
/// be a temporary.
int64_t Rings::countAlive(const RingUsers &users) const {
  struct Life {
    size_t first = SIZE_MAX, last = 0;
    bool hasMessage = false;
  };
  std::map<int64_t, Life> lives;
  for (auto [i, event] : llvm::enumerate(events)) {
    bool isMessage = !event.fragment && event.channel == users.channel;
    if (!isMessage &&
        !(event.fragment && users.fragments.count(*event.fragment)))
      continue;
    Life &life = lives[event.microBatch];
    life = {std::min(life.first, i), i, life.hasMessage || isMessage};
    // A send is known to be over once the next one begins. Without this, the
    // rank would wait for it before computing the next message.
    if (event.sends && event.microBatch > 0)
      lives[event.microBatch - 1].last = i;
  }

  bool isOnce = update && users.fragments.count(*update);
  bool isInterrupted = users.channel >= 0;
  std::vector<Life> kept;
  size_t ended = 0, most = 1;
  for (auto [microBatch, life] : lives) {
    if ((isOnce && microBatch != microBatches - 1) ||
        (users.channel >= 0 && !life.hasMessage))
      continue;
    kept.push_back(life);
    while (kept[ended].last < life.first)
      ++ended;
    most = std::max(most, kept.size() - ended);
    // Lifetimes within the function say nothing about other calls, nor about
    // calls in another order than the function's.
    size_t previous = *users.fragments.begin();
    for (size_t i = life.first; i <= life.last && !isInterrupted; ++i)
      if (std::optional<size_t> fragment = events[i].fragment) {
        isInterrupted = events[i].microBatch != microBatch ||
                        *fragment < previous ||
                        *fragment > *users.fragments.rbegin();
        previous = *fragment;
      }
  }
  return isInterrupted ? int64_t(most) : 0;
}

Ring *Rings::findOrAdd(const RingUsers &users) {
  if (users.channel < 0 && users.fragments.size() < 2)
    return nullptr;
  auto [known, isNew] =
      depths.try_emplace({users.channel, users.fragments}, slots);
  if (isNew && !events.empty())
    known->second = countAlive(users);
  if (known->second == 0)
    return nullptr;
  // The mailboxes of a channel turn together, as one event stands for them.
  Ring &ring = rings[{users.channel, users.channel < 0 ? users.fragments
                                                       : std::set<size_t>()}];
  ring.depth = std::max(ring.depth, known->second);
  return &ring;
}

Ring *Rings::findOrAddSaved(const RingUsers &users, size_t number) {
  Ring &ring = saved[{users.fragments, number}];
  ring.holdsOneValue = true;
  if (const Ring *shared = findOrAdd(users))
    ring.depth = shared->depth;
  return &ring;
}

int64_t Rings::place(int64_t begin) {
  auto take = [&](Ring &ring) {
    ring.begin = std::exchange(begin, begin + ring.depth * ring.bytes);
    if (ring.bytes > 0)
      placed[ring.begin] = ring;
  };
  llvm::for_each(llvm::make_second_range(rings), take);
  llvm::for_each(llvm::make_second_range(saved), take);
  return begin;
}

void Rings::describe(spmd::BufferOp buffer) const {
  auto offset = int64_t(buffer.getOffset());
  auto next = placed.upper_bound(offset);
  if (next == placed.begin() || spmd::bufferBytes(buffer) == 0)
    return;
  const Ring &ring = std::prev(next)->second;
  if (offset >= ring.begin + ring.bytes)
    return;
  buffer.setSaved(ring.holdsOneValue);
  if (ring.depth == 1)
    return;
  buffer.setStride(ring.bytes);
  if (slots == 0)
    buffer.setDepth(ring.depth);
}
