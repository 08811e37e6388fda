//===- StepOrder.cpp - The order in which a step runs ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/SPMD/IR/StepOrder.h"

using namespace mlir;

namespace partita::spmd {

static void appendActions(Block &block, SmallVectorImpl<Operation *> &actions) {
  for (Operation &op : block)
    if (auto fragment = dyn_cast<FragmentOp>(op))
      appendActions(*fragment.getBody(), actions);
    else if (!isa<BufferOp, func::ReturnOp>(op))
      actions.push_back(&op);
}

SmallVector<Operation *> actionsOf(func::FuncOp function) {
  SmallVector<Operation *> actions;
  for (Block &block : function)
    appendActions(block, actions);
  return actions;
}

ScheduleOp scheduleOf(func::FuncOp function) {
  ClassOp rankClass = classOf(function);
  return rankClass && phaseOf(function) == Phase::step ? rankClass.getSchedule()
                                                       : ScheduleOp();
}

FragmentOp findFragment(func::FuncOp step, CallOp call) {
  for (auto fragment : step.getOps<FragmentOp>())
    if (fragment.getKind() == call.getKind() &&
        fragment.getLast() == call.getLast())
      return fragment;
  return {};
}

bool overlapsSteps(func::FuncOp function) {
  // An event of an earlier call than these is waited for within the step.
  std::vector<FragmentRun> runs = unroll(function, /*mostTrips=*/1);
  llvm::SmallDenseSet<IntegerAttr> late;
  for (const FragmentRun &run : ArrayRef(runs).take_back(2))
    for (Operation *op : run.actions)
      if (auto record = dyn_cast<RecordOp>(op))
        late.insert(record.getEventAttr());
  return llvm::any_of(actionsOf<WaitOp>(function), [&](WaitOp wait) {
    return wait.getPrevious() && late.contains(wait.getEventAttr());
  });
}

std::string fragmentName(FragmentKind kind, bool isLast) {
  return (isLast ? "last_" : "") + stringifyEnum(kind).str();
}

std::vector<FragmentRun> unroll(ScheduleOp schedule, int64_t mostTrips) {
  std::vector<FragmentRun> runs;
  auto add = [&](CallOp call) -> FragmentRun & {
    FragmentRun &run = runs.emplace_back();
    run.call = call;
    run.kind = call.getKind();
    run.microBatch = int64_t(call.getBatch().value_or(0));
    run.slot = call.getSlot();
    return run;
  };
  for (Operation &op : *schedule.getBody()) {
    auto repeat = dyn_cast<RepeatOp>(op);
    if (!repeat) {
      add(cast<CallOp>(op));
      continue;
    }
    auto trips = int64_t(repeat.getTrips());
    int64_t listed = std::min(trips, mostTrips), stride = repeat.getStride();
    for (int64_t trip = 0; trip < listed; ++trip)
      for (auto call : repeat.getOps<CallOp>()) {
        FragmentRun &run = add(call);
        run.microBatch += trip * stride;
        run.trip = trip;
        run.times = trip + 1 == listed ? trips - trip : 1;
      }
  }
  return runs;
}

std::vector<FragmentRun> unroll(func::FuncOp function, int64_t mostTrips) {
  ScheduleOp schedule = scheduleOf(function);
  if (!schedule) {
    FragmentRun whole;
    whole.actions = actionsOf(function);
    return {whole};
  }
  std::vector<FragmentRun> runs = unroll(schedule, mostTrips);
  for (FragmentRun &run : runs)
    if (FragmentOp fragment = findFragment(function, run.call))
      appendActions(*fragment.getBody(), run.actions);
  return runs;
}

CallOp buildCall(OpBuilder &builder, Location loc, FragmentKind kind,
                 bool isLast, std::optional<int64_t> microBatch) {
  return builder.create<CallOp>(
      loc, builder.getAttr<FragmentKindAttr>(kind),
      isLast ? builder.getUnitAttr() : nullptr,
      microBatch ? builder.getI64IntegerAttr(*microBatch) : nullptr,
      /*slot=*/IntegerAttr());
}

ScheduleOp buildSequentialSchedule(ClassOp rankClass,
                                   std::optional<int64_t> trips) {
  OpBuilder builder(rankClass.getContext());
  Location loc = rankClass.getLoc();
  builder.setInsertionPoint(rankClass.getFunction(Phase::step));
  auto schedule = builder.create<ScheduleOp>(loc, rankClass.getSymName());
  auto callPasses = [&](bool isLast, int64_t batch) {
    buildCall(builder, loc, FragmentKind::forward, isLast, batch);
    buildCall(builder, loc, FragmentKind::backward, isLast, batch);
  };
  builder.createBlock(&schedule.getCalls());
  if (trips) {
    OpBuilder::InsertionGuard guard(builder);
    builder.createBlock(&builder.create<RepeatOp>(loc, *trips).getCalls());
    callPasses(/*isLast=*/false, 0);
  }
  callPasses(trips.has_value(), trips.value_or(0));
  buildCall(builder, loc, FragmentKind::update);
  return schedule;
}

int64_t RepeatOp::getStride() {
  return llvm::count_if(getOps<CallOp>(), [](CallOp call) {
    return call.getKind() == FragmentKind::forward;
  });
}

int64_t ScheduleOp::getNumSlots() {
  int64_t slots = 1;
  walk([&](CallOp call) { slots = std::max(slots, call.getSlot() + 1); });
  return slots;
}

int64_t ScheduleOp::getNumMicroBatches() {
  int64_t count = 0;
  for (const FragmentRun &run : unroll(*this, /*mostTrips=*/1))
    count += run.kind == FragmentKind::forward ? run.times : 0;
  return count;
}

} // namespace partita::spmd
