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
        fragment.getLast() == call.getLast() &&
        fragment.getStage() == call.getStage())
      return fragment;
  return {};
}

bool overlapsSteps(func::FuncOp function) {
  SmallVector<WaitOp> waits = actionsOf<WaitOp>(function);
  llvm::erase_if(waits, [](WaitOp wait) { return !wait.getPrevious(); });
  if (waits.empty())
    return false;
  // An event of an earlier call than these is waited for within the step.
  std::vector<FragmentRun> runs = unroll(function, /*mostTrips=*/1);
  llvm::SmallDenseSet<IntegerAttr> late;
  size_t lateRuns = dist::PipelineAttr::of(function) ? runs.size() : 2;
  for (const FragmentRun &run : ArrayRef(runs).take_back(lateRuns))
    for (Operation *op : run.actions)
      if (auto record = dyn_cast<RecordOp>(op))
        late.insert(record.getEventAttr());
  return llvm::any_of(
      waits, [&](WaitOp wait) { return late.contains(wait.getEventAttr()); });
}

Mailboxes mailboxesOf(func::FuncOp function) {
  Mailboxes mailboxes;
  for (auto buffer : function.getOps<BufferOp>())
    if (std::optional<uint64_t> channel = buffer.getChannel())
      mailboxes[int64_t(*channel)].push_back(buffer);
  return mailboxes;
}

std::string fragmentName(FragmentKind kind, bool isLast) {
  return (isLast ? "last_" : "") + stringifyEnum(kind).str();
}

std::vector<FragmentRun> unroll(ScheduleOp schedule, int64_t mostTrips) {
  std::vector<FragmentRun> runs;
  if (dist::PipelineAttr::of(schedule))
    mostTrips = dist::PipelineAttr::kMostMicroBatches;
  std::optional<int64_t> firstStage;
  auto add = [&](Operation &op) -> FragmentRun & {
    FragmentRun &run = runs.emplace_back();
    run.call = dyn_cast<CallOp>(op);
    if (!run.call) {
      run.kind.reset();
      run.loadsInputs = false;
      run.actions = {&op};
      return run;
    }
    run.kind = run.call.getKind();
    run.microBatch = int64_t(run.call.getBatch().value_or(0));
    run.slot = run.call.getSlot();
    run.stage = run.call.getStage();
    bool isForward = run.kind == FragmentKind::forward;
    if (isForward && !firstStage)
      firstStage = run.stage;
    run.loadsInputs = isForward && run.stage == firstStage;
    return run;
  };
  for (Operation &op : *schedule.getBody()) {
    auto repeat = dyn_cast<RepeatOp>(op);
    if (!repeat) {
      add(op);
      continue;
    }
    auto trips = int64_t(repeat.getTrips());
    int64_t listed = std::min(trips, mostTrips), stride = repeat.getStride();
    for (int64_t trip = 0; trip < listed; ++trip)
      for (Operation &repeated : *repeat.getBody()) {
        FragmentRun &run = add(repeated);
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
  // A pipeline calls a fragment thousands of times. This has its first run, by
  // kind, `last` and stage.
  std::map<std::tuple<FragmentKind, bool, int64_t>, const FragmentRun *> first;
  for (FragmentRun &run : runs) {
    if (!run.call)
      continue;
    auto [known, isNew] = first.try_emplace(
        {run.call.getKind(), run.call.getLast(), run.stage}, &run);
    if (!isNew)
      run.actions = known->second->actions;
    else if (FragmentOp fragment = findFragment(function, run.call))
      appendActions(*fragment.getBody(), run.actions);
  }
  return runs;
}

CallOp buildCall(OpBuilder &builder, Location loc, FragmentKind kind,
                 bool isLast, std::optional<int64_t> microBatch,
                 int64_t stage) {
  return builder.create<CallOp>(
      loc, builder.getAttr<FragmentKindAttr>(kind),
      isLast ? builder.getUnitAttr() : nullptr,
      microBatch ? builder.getI64IntegerAttr(*microBatch) : nullptr,
      /*slot=*/IntegerAttr(),
      stage ? builder.getI64IntegerAttr(stage) : nullptr);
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
  if (auto calls = getOps<CallOp>(); !calls.empty()) {
    CallOp first = *calls.begin();
    return llvm::count_if(calls, [&](CallOp call) {
      return call.getKind() == first.getKind() &&
             call.getStage() == first.getStage();
    });
  }
  SmallVector<int64_t> channels;
  for (auto transfer : getOps<TransferOp>())
    for (auto message : transfer.getMessages().getAsRange<MessageAttr>())
      channels.push_back(message.getChannel());
  return channels.empty() ? 0 : llvm::count(channels, channels.front());
}

int64_t ScheduleOp::getNumSlots() {
  int64_t slots = 1;
  walk([&](CallOp call) { slots = std::max(slots, call.getSlot() + 1); });
  return slots;
}

int64_t ScheduleOp::getNumMicroBatches() {
  int64_t count = 0;
  for (const FragmentRun &run : unroll(*this, /*mostTrips=*/1))
    count += run.loadsInputs ? run.times : 0;
  return count;
}

} // namespace partita::spmd
