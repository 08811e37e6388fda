//===- ScheduleVerifiers.cpp - Rules of schedules and events --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/SPMD/IR/StepOrder.h"

using namespace mlir;
using namespace partita::spmd;

namespace {

bool takesMicroBatch(FragmentKind kind) {
  return kind == FragmentKind::forward || kind == FragmentKind::backward;
}

/// Follows the micro-batches of a step through their slots.
class SlotTracker {
public:
  LogicalResult add(const FragmentRun &run) {
    CallOp call = run.call;
    bool isForward = run.kind == FragmentKind::forward;
    Progress &pass = isForward ? forward : backward;
    if (pass.hasEnded) // C4
      return call.emitOpError("follows the last call of its kind");
    if (run.microBatch != pass.next) // C2
      return call.emitOpError() << "takes micro-batch " << run.microBatch
                                << ", expected " << pass.next;
    auto held = slots.find(run.slot);
    if (isForward && held != slots.end()) // C3
      return call.emitOpError()
             << "overwrites slot " << run.slot
             << " before the backward call of "
             << "micro-batch " << held->second << "; give it another slot";
    if (!isForward && (held == slots.end() || held->second != run.microBatch))
      return call.emitOpError() << "does not find micro-batch "
                                << run.microBatch << " in slot " << run.slot;
    if (isForward)
      slots[run.slot] = run.microBatch;
    else
      slots.erase(held);
    ++pass.next;
    pass.hasEnded = call.getLast();
    return success();
  }

  /// Skips the trips of a loop that are not listed. They repeat the listed ones
  /// on later micro-batches, in the slots that the loop uses.
  void skip(RepeatOp repeat, int64_t trips) {
    int64_t batches = trips * repeat.getStride();
    forward.next += batches;
    backward.next += batches;
    for (int64_t &batch : llvm::make_second_range(slots))
      batch += batches;
  }

  LogicalResult finish(ScheduleOp schedule) const {
    if (forward.next == 0 || !slots.empty())
      return schedule.emitOpError()
             << "has " << forward.next << " forward and " << backward.next
             << " backward calls, expected one of each for every micro-batch";
    if (forward.hasEnded != backward.hasEnded)
      return schedule.emitOpError("needs both last calls or neither");
    return success();
  }

private:
  struct Progress {
    int64_t next = 0;
    bool hasEnded = false;
  };
  Progress forward, backward;
  /// The micro-batch in each occupied slot.
  llvm::SmallDenseMap<int64_t, int64_t> slots;
};

/// Returns the record or wait before `op` in its function, or null.
Operation *previousEventOp(Operation *op) {
  auto isEventOp = llvm::IsaPred<RecordOp, WaitOp>;
  for (Operation *before = op->getPrevNode(); before;
       before = before->getPrevNode()) {
    if (isEventOp(before))
      return before;
    if (auto fragment = dyn_cast<FragmentOp>(before))
      for (Block &block : fragment.getActions())
        for (Operation &inner : block)
          if (isEventOp(&inner))
            return &inner;
  }
  return isa<FragmentOp>(op->getParentOp()) ? previousEventOp(op->getParentOp())
                                            : nullptr;
}

/// The first record or wait of a function checks all of them, because a large
/// step has thousands.
LogicalResult verifyEvents(Operation *first) {
  auto function = first->getParentOfType<func::FuncOp>();
  if (!function || previousEventOp(first))
    return success();
  llvm::SmallDenseSet<uint64_t> all, recorded;
  for (RecordOp record : actionsOf<RecordOp>(function))
    if (record.getEventAttr() && int64_t(record.getEvent()) >= 0 &&
        !all.insert(record.getEvent()).second)
      return record.emitOpError()
             << "event " << record.getEvent() << " is recorded twice";
  for (Operation *op : actionsOf(function)) {
    if (auto record = dyn_cast<RecordOp>(op);
        record && record.getEventAttr() && int64_t(record.getEvent()) >= 0)
      recorded.insert(record.getEvent());
    auto wait = dyn_cast<WaitOp>(op);
    if (!wait || !wait.getEventAttr())
      continue;
    auto event = int64_t(wait.getEvent());
    bool isBefore = event >= 0 && recorded.contains(event);
    if (!wait.getPrevious() && !isBefore)
      return wait.emitOpError()
             << "event " << event << " is not recorded before this wait";
    if (wait.getPrevious() && (event < 0 || isBefore || !all.contains(event)))
      return wait.emitOpError()
             << "event " << event
             << " of the previous run is not recorded behind this wait";
  }
  return success();
}

} // namespace

LogicalResult CallOp::verify() {
  bool hasOperands = getBatch() || getSlot() != 0 || getLast();
  if (takesMicroBatch(getKind()) ? !getBatch() : hasOperands) // C1
    return emitOpError("must name a micro-batch if it is a forward or backward "
                       "call, and none otherwise");
  constexpr int64_t kMostSlots = 4096;
  if (getSlot() < 0 || getSlot() >= kMostSlots) // C2
    return emitOpError() << "slot must lie in [0, " << kMostSlots << ")";
  return success();
}

LogicalResult RepeatOp::verifyRegions() {
  constexpr uint64_t kMostTrips = uint64_t(1) << 31;
  if (getTrips() > kMostTrips) // C1
    return emitOpError() << "trips must lie in [0, " << kMostTrips << "]";
  int64_t calls = 0;
  for (Operation &op : *getBody()) { // C2
    auto call = dyn_cast<CallOp>(op);
    if (!call || !takesMicroBatch(call.getKind()) || call.getLast())
      return op.emitOpError("cannot be repeated");
    ++calls;
  }
  if (calls != 2 * getStride())
    return emitOpError("needs as many backward calls as forward calls");
  return success();
}

LogicalResult ScheduleOp::verifyRegions() {
  auto rankClass =
      SymbolTable::lookupNearestSymbolFrom<ClassOp>(*this, getRankClassAttr());
  if (!rankClass || rankClass.getSchedule() != *this) // C1
    return emitOpError() << "must be the only schedule of a class, found "
                         << getRankClassAttr();
  for (Operation &op : *getBody())
    if (!isa<CallOp, RepeatOp>(op))
      return op.emitOpError("cannot stand in a schedule");
  // Slots hold the same after the second trip of a loop as after any later one.
  std::vector<FragmentRun> runs = unroll(*this, /*mostTrips=*/2);
  if (runs.empty() || runs.back().kind != FragmentKind::update) // C5
    return emitOpError("must end with a call of the update");
  SlotTracker tracker;
  for (auto [i, run] : llvm::enumerate(runs)) {
    if (takesMicroBatch(run.kind)) {
      if (failed(tracker.add(run)))
        return failure();
      if (run.times > 1 && !run.call->getNextNode())
        tracker.skip(run.call->getParentOfType<RepeatOp>(), run.times - 1);
    } else if (i != (run.kind == FragmentKind::update ? runs.size() - 1 : 0)) {
      return run.call.emitOpError("must not stand between other calls");
    }
  }
  if (failed(tracker.finish(*this)))
    return failure();
  func::FuncOp step = rankClass.getFunction(Phase::step);
  WalkResult missing = walk([&](CallOp call) -> WalkResult { // C6
    if (!rankClass.getArenaBytes() || (step && findFragment(step, call)))
      return WalkResult::advance();
    return call.emitOpError("has no fragment in the step of its class");
  });
  return failure(missing.wasInterrupted());
}

LogicalResult FragmentOp::verify() {
  for (Operation &op : *(*this)->getBlock()) {
    if (!isa<BufferOp, FragmentOp, func::ReturnOp>(op))
      return op.emitOpError("must stand in one of the function's fragments");
    auto other = dyn_cast<FragmentOp>(op);
    if (other && other->isBeforeInBlock(*this) &&
        other.getKindAttr() == getKindAttr() && other.getLast() == getLast())
      return emitOpError("is defined twice");
  }
  return success();
}

LogicalResult RecordOp::verify() {
  if (int64_t(getEvent()) < 0) // C1
    return emitOpError("event must not be negative");
  return verifyEvents(*this);
}

LogicalResult WaitOp::verify() { return verifyEvents(*this); }
