//===- ScheduleVerifiers.cpp - Rules of schedules and events --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/SPMD/IR/StepOrder.h"

using namespace mlir;
using namespace partita::spmd;
using partita::dist::PipelineAttr;

namespace {

/// Follows the micro-batches of a step through their slots.
class SlotTracker {
public:
  LogicalResult add(const FragmentRun &run) {
    CallOp call = run.call;
    if (!call || run.stage != 0 || run.kind == FragmentKind::weights) // C8
      return (call ? call.getOperation() : run.actions.front())
          ->emitOpError("needs a module with stages");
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

/// Follows the micro-batches of a step through the stages of a pipeline rank.
class StageTracker {
public:
  StageTracker(ArrayRef<int64_t> stages, bool hasWeights, bool hasLastCalls)
      : hasLastCalls(hasLastCalls) {
    for (int64_t stage : stages)
      series.push_back({FragmentKind::forward, stage});
    for (int64_t stage : llvm::reverse(stages))
      series.push_back({FragmentKind::backward, stage});
    if (hasWeights)
      for (int64_t stage : llvm::reverse(stages))
        series.push_back({FragmentKind::weights, stage});
  }

  LogicalResult add(const FragmentRun &run) {
    CallOp call = run.call;
    if (!call)
      return add(cast<TransferOp>(run.actions.front()), run.microBatch);
    if (run.slot != 0) // C8
      return call.emitOpError("names a slot, but a pipeline has rings instead");
    Series *own = find(call.getKind(), run.stage);
    if (own == series.end())
      return call.emitOpError() << "runs stage " << run.stage
                                << ", which is on another pipeline rank";
    if (own->hasEnded) // C4
      return call.emitOpError("follows the last call of its kind and stage");
    if (run.microBatch != own->next) // C2
      return call.emitOpError() << "takes micro-batch " << run.microBatch
                                << ", expected " << own->next;
    // C7. Only the last micro-batch has all backward calls before its weights.
    Series *before = own == series.begin() ? nullptr : own - 1;
    if (own->kind == FragmentKind::weights) {
      Series *backward = find(FragmentKind::backward, run.stage);
      bool isLast = call.getLast() || !hasLastCalls;
      if (backward->next <= run.microBatch ||
          (before->kind == FragmentKind::backward && !isLast))
        before = backward;
    }
    if (before && before->next <= run.microBatch)
      return call.emitOpError()
             << "must follow the " << stringifyEnum(before->kind)
             << " call of stage " << before->stage << " for micro-batch "
             << run.microBatch;
    ++own->next;
    own->hasEnded = call.getLast();
    return success();
  }

  LogicalResult finish(ScheduleOp schedule) const {
    const Series &first = series.front();
    for (const Series &each : series) {
      if (each.next == 0 || each.next != first.next)
        return schedule.emitOpError()
               << "has " << each.next << " " << stringifyEnum(each.kind)
               << " calls of stage " << each.stage
               << ", expected one for every micro-batch";
      if (each.hasEnded != first.hasEnded)
        return schedule.emitOpError(
            "needs a last call of each kind and stage, or none");
    }
    if (first.next > PipelineAttr::kMostMicroBatches)
      return schedule.emitOpError()
             << "runs " << first.next << " micro-batches, expected at most "
             << PipelineAttr::kMostMicroBatches;
    return success();
  }

private:
  /// The calls of one kind and stage.
  struct Series {
    FragmentKind kind;
    int64_t stage;
    int64_t next = 0;
    bool hasEnded = false;
  };

  Series *find(FragmentKind kind, int64_t stage) {
    return llvm::find_if(series, [&](const Series &each) {
      return each.kind == kind && each.stage == stage;
    });
  }

  LogicalResult add(TransferOp transfer, int64_t shift) { // C9
    for (auto message : transfer.getMessages().getAsRange<MessageAttr>()) {
      int64_t batch = message.getBatch() + shift;
      auto &[direction, next] =
          channels
              .try_emplace(message.getChannel(), message.getDirection(), batch)
              .first->second;
      if (direction != message.getDirection())
        return transfer.emitOpError()
               << "uses channel " << message.getChannel()
               << " in the other direction than an earlier transfer";
      if (batch != next)
        return transfer.emitOpError()
               << "has micro-batch " << batch << " on channel "
               << message.getChannel() << ", expected " << next;
      ++next;
    }
    return success();
  }

  bool hasLastCalls;
  /// In the order in which they work on a micro-batch.
  SmallVector<Series> series;
  /// The direction and the next micro-batch of each channel.
  std::map<int64_t, std::pair<Direction, int64_t>> channels;
};

LogicalResult verifySlots(ScheduleOp schedule, ArrayRef<FragmentRun> runs) {
  SlotTracker tracker;
  for (const FragmentRun &run : runs) {
    if (failed(tracker.add(run)))
      return failure();
    if (run.times > 1 && !run.call->getNextNode())
      tracker.skip(run.call->getParentOfType<RepeatOp>(), run.times - 1);
  }
  return tracker.finish(schedule);
}

LogicalResult verifyStages(ScheduleOp schedule, ClassOp rankClass,
                           ArrayRef<FragmentRun> runs) {
  SmallVector<int64_t> stages;
  ArrayRef<int64_t> ranks = rankClass.getRanks();
  if (partita::dist::isCutIntoStages(schedule) && !ranks.empty() &&
      ranks.front() < partita::dist::gridOf(schedule).getNumRanks())
    stages = PipelineAttr::of(schedule).getStagesOf(rankClass.getPipeRank());
  if (stages.empty())
    return schedule.emitOpError("belongs to a class without a stage; the grid "
                                "must begin with the pipeline ranks");
  bool hasWeights = false, hasLast = false;
  for (const FragmentRun &run : runs) {
    CallOp call = run.call;
    hasWeights |= run.kind == FragmentKind::weights;
    hasLast |= call && call.getLast();
  }
  StageTracker tracker(stages, hasWeights, hasLast);
  for (const FragmentRun &run : runs)
    if (failed(tracker.add(run)))
      return failure();
  return tracker.finish(schedule);
}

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
  bool hasOperands =
      getBatch() || getSlot() != 0 || getStage() != 0 || getLast();
  if (takesMicroBatch(getKind()) ? !getBatch() : hasOperands) // C1
    return emitOpError("must name a micro-batch if it is a forward or backward "
                       "call, and none otherwise");
  constexpr int64_t kMostSlots = 4096;
  if (getSlot() < 0 || getSlot() >= kMostSlots) // C2
    return emitOpError() << "slot must lie in [0, " << kMostSlots << ")";
  return success();
}

LogicalResult RepeatOp::verifyRegions() {
  bool hasStages = static_cast<bool>(PipelineAttr::of(*this));
  uint64_t mostTrips =
      hasStages ? PipelineAttr::kMostMicroBatches : uint64_t(1) << 31;
  if (getTrips() > mostTrips) // C1
    return emitOpError() << "trips must lie in [0, " << mostTrips << "]";
  std::map<std::pair<FragmentKind, int64_t>, int64_t> counts;
  for (Operation &op : *getBody()) { // C2
    if (hasStages && isa<TransferOp>(op))
      continue;
    auto call = dyn_cast<CallOp>(op);
    if (!call || !takesMicroBatch(call.getKind()) || call.getLast())
      return op.emitOpError("cannot be repeated");
    ++counts[{call.getKind(), call.getStage()}];
  }
  int64_t stride = getStride();
  bool isEven = llvm::all_of(
      counts, [&](const auto &count) { return count.second == stride; });
  if (!hasStages && (!isEven || counts.size() == 1))
    return emitOpError("needs as many backward calls as forward calls");
  if (!isEven)
    return emitOpError("needs equally many calls of each kind and stage");
  return success();
}

LogicalResult ScheduleOp::verifyRegions() {
  auto rankClass =
      SymbolTable::lookupNearestSymbolFrom<ClassOp>(*this, getRankClassAttr());
  if (!rankClass || rankClass.getSchedule() != *this) // C1
    return emitOpError() << "must be the only schedule of a class, found "
                         << getRankClassAttr();
  for (Operation &op : *getBody())
    if (!isa<CallOp, RepeatOp, TransferOp>(op))
      return op.emitOpError("cannot stand in a schedule");
  // Slots hold the same after the second trip of a loop as after any later one.
  std::vector<FragmentRun> runs = unroll(*this, /*mostTrips=*/2);
  if (runs.empty() || runs.back().kind != FragmentKind::update) // C5
    return emitOpError("must end with a call of the update");
  ArrayRef<FragmentRun> between = ArrayRef(runs).drop_back();
  if (!between.empty() && between.front().kind == FragmentKind::prologue)
    between = between.drop_front();
  for (const FragmentRun &run : between)
    if (run.kind && !takesMicroBatch(*run.kind))
      return run.call->emitOpError("must not stand between other calls");
  if (failed(PipelineAttr::of(*this) ? verifyStages(*this, rankClass, between)
                                     : verifySlots(*this, between)))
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
        other.getKindAttr() == getKindAttr() && other.getLast() == getLast() &&
        other.getStage() == getStage())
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
