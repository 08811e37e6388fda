//===- StepProblem.cpp - The step of a module as a problem ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Order/StepProblem.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/SPMD/IR/StepOrder.h"
#include "passes/Schedule/Order/Folding.h"
#include "passes/Schedule/Order/StageSpeeds.h"
#include <map>

using namespace mlir;

namespace partita::pipeline {
namespace {

Kind kindOf(spmd::FragmentKind kind) {
  switch (kind) {
  case spmd::FragmentKind::backward:
    return Kind::backward;
  case spmd::FragmentKind::weights:
    return Kind::weights;
  case spmd::FragmentKind::update:
    return Kind::update;
  default:
    return Kind::forward;
  }
}

spmd::FragmentKind fragmentKindOf(Kind kind) {
  constexpr spmd::FragmentKind kKinds[] = {
      spmd::FragmentKind::forward, spmd::FragmentKind::backward,
      spmd::FragmentKind::weights, spmd::FragmentKind::update};
  return kKinds[size_t(kind)];
}

/// Collects what the functions of all classes say about a step.
class StepReader {
public:
  StepReader(ModuleOp module, StepProblem &step)
      : pipeline(dist::PipelineAttr::of(module)), speeds(module), step(step),
        problem(step.problem) {}

  /// `isTypical` marks the function that most micro-batches run.
  LogicalResult read(spmd::ClassOp rankClass, func::FuncOp function,
                     Batches batches, bool isTypical) {
    int64_t pipeRank = rankClass.getPipeRank();
    std::optional<Fragment> fragment;
    std::map<std::pair<int64_t, Kind>, double> seconds;
    std::map<int64_t, double> bytes;
    for (Operation &op : function.front()) {
      if (auto mark = dyn_cast<spmd::BeginOp>(op)) {
        fragment = fragmentOf(mark, pipeRank);
        if (!fragment)
          return failure();
      } else if (auto send = dyn_cast<spmd::SendOp>(op)) {
        if (failed(addEnd(send, send.getX(), fragment, batches, bytes)))
          return failure();
      } else if (auto receive = dyn_cast<spmd::ReceiveOp>(op)) {
        if (failed(addEnd(receive, receive.getY(), fragment, batches, bytes)))
          return failure();
      } else if (isTypical && fragment && fragment->kind != Kind::update) {
        seconds[{fragment->stage, fragment->kind}] +=
            speeds.secondsOf(&op, rankClass);
        if (spmd::isCollective(&op))
          problem.hasCollectives[pipeRank] = true;
      }
    }
    // The classes of a pipeline rank keep step with the slowest.
    for (auto [key, part] : seconds) {
      StageSeconds &stage = problem.stages[key.first];
      double &slowest = key.second == Kind::forward    ? stage.forward
                        : key.second == Kind::backward ? stage.backward
                                                       : stage.weights;
      slowest = std::max(slowest, part);
    }
    return success();
  }

  LogicalResult finish() {
    for (auto &[number, found] : channels) {
      if (!found.from || !found.to)
        return found.first->emitOpError()
               << "is on channel " << number << ", on which no class "
               << (found.from ? "receives" : "sends");
      int64_t sender = problem.placement[found.from->stage];
      int64_t receiver = problem.placement[found.to->stage];
      if (sender == receiver || found.from->kind == Kind::update)
        return found.first->emitOpError()
               << "is on channel " << number
               << ", which must lead from a stage to another pipeline rank";
      cost::AlphaBeta link = speeds.linkBetween(sender, receiver);
      problem.channels.push_back({*found.from, *found.to,
                                  found.bytes * link.beta, link.alpha,
                                  found.batches});
      step.channelNumbers.push_back(number);
    }
    return success();
  }

private:
  struct FoundChannel {
    Operation *first = nullptr;
    std::optional<Fragment> from, to;
    Batches batches = Batches::all;
    /// The most that one rank sends or receives for a micro-batch.
    double bytes = 0;
  };

  std::optional<Fragment> fragmentOf(spmd::BeginOp mark, int64_t pipeRank) {
    SmallVector<int64_t> stages = pipeline.getStagesOf(pipeRank);
    Fragment fragment{kindOf(mark.getKind()), mark.getStage()};
    if (fragment.kind == Kind::update)
      fragment.stage = stages.front();
    if (!llvm::is_contained(stages, fragment.stage))
      mark.emitOpError() << "begins stage " << fragment.stage
                         << ", which is not on pipeline rank " << pipeRank;
    else if (fragment.kind == Kind::weights &&
             problem.order != Order::zeroBubble)
      mark.emitOpError("defers weight gradients, which needs the order "
                       "zero_bubble");
    else
      return fragment;
    return std::nullopt;
  }

  template <typename OpT>
  LogicalResult addEnd(OpT op, Value value, std::optional<Fragment> fragment,
                       Batches batches, std::map<int64_t, double> &bytes) {
    if (!fragment)
      return op.emitOpError("must follow an spmd.begin");
    auto number = int64_t(op.getChannel());
    FoundChannel &found = channels[number];
    if (!found.first) {
      found.first = op;
      found.batches = batches;
    }
    std::optional<Fragment> &end =
        std::is_same_v<OpT, spmd::SendOp> ? found.from : found.to;
    if (found.batches != batches ||
        (end && (end->kind != fragment->kind || end->stage != fragment->stage)))
      return op.emitOpError()
             << "is on channel " << number << ", which another fragment uses";
    end = fragment;
    auto type = cast<ShapedType>(value.getType());
    unsigned bits = type.getElementTypeBitWidth();
    if (op.getDowncast() && type.getElementType().isF32())
      bits /= 2;
    bytes[number] += double(type.getNumElements()) * std::max(bits, 8U) / 8;
    found.bytes = std::max(found.bytes, bytes[number]);
    return success();
  }

  dist::PipelineAttr pipeline;
  StageSpeeds speeds;
  StepProblem &step;
  Problem &problem;
  std::map<int64_t, FoundChannel> channels;
};

void writeAction(OpBuilder &builder, Location loc, const StepProblem &step,
                 int64_t pipeRank, const Action &action) {
  const Problem &problem = step.problem;
  if (!action.isTransfer()) {
    const Call &call = action.call;
    bool isLast =
        step.hasLastCalls && call.microBatch == problem.microBatches - 1;
    spmd::buildCall(builder, loc, fragmentKindOf(call.kind), isLast,
                    call.microBatch, call.stage);
    return;
  }
  SmallVector<Attribute> messages;
  for (const Message &message : action.messages) {
    int64_t from = problem.channels[message.channel].from.stage;
    messages.push_back(builder.getAttr<spmd::MessageAttr>(
        problem.placement[from] == pipeRank ? spmd::Direction::send
                                            : spmd::Direction::receive,
        step.channelNumbers[message.channel], message.microBatch));
  }
  builder.create<spmd::TransferOp>(loc, builder.getArrayAttr(messages));
}

} // namespace

bool needsPipelineSchedule(ModuleOp module) {
  return dist::PipelineAttr::of(module) &&
         llvm::any_of(module.getOps<spmd::ClassOp>(), [](spmd::ClassOp each) {
           return static_cast<bool>(each.getFunction(spmd::Phase::step));
         });
}

FailureOr<StepProblem> readStepProblem(ModuleOp module) {
  auto pipeline = dist::PipelineAttr::of(module);
  if (!dist::isCutIntoStages(module) ||
      dist::gridOf(module).getSizes().front() != pipeline.getNumPipeRanks())
    return module.emitError("has dist.pipeline, but its grid does not begin "
                            "with the pipeline ranks; run partita-cut-stages");
  StepProblem step;
  Problem &problem = step.problem;
  problem.placement = pipeline.getPlacement().asArrayRef().vec();
  problem.order = orderOf(pipeline.getOrder());
  problem.warmup = pipeline.getWarmup();
  problem.stages.resize(problem.placement.size());
  problem.hasCollectives.resize(problem.numRanks());
  step.classes.resize(problem.numRanks());
  StepReader reader(module, step);
  std::optional<bool> accumulates;
  for (auto rankClass : module.getOps<spmd::ClassOp>()) {
    func::FuncOp last = rankClass.getFunction(spmd::Phase::step);
    func::FuncOp loop = rankClass.getFunction(spmd::Phase::accumulate);
    if (rankClass.getArenaBytes())
      return rankClass.emitOpError("has an arena, so it is scheduled already");
    if (!last || last.empty() || (loop && loop.empty()) ||
        rankClass.getRanks().empty() ||
        rankClass.getRanks().back() >= dist::gridOf(module).getNumRanks() ||
        accumulates.value_or(bool(loop)) != bool(loop))
      return rankClass.emitOpError(
          "needs ranks of the grid, a function of phase 'step', and one of "
          "phase "
          "'accumulate' exactly if the other classes have one");
    accumulates = step.hasLastCalls = bool(loop);
    step.classes[rankClass.getPipeRank()].push_back(rankClass);
    if ((loop && failed(reader.read(rankClass, loop, Batches::allButLast,
                                    /*isTypical=*/true))) ||
        failed(reader.read(rankClass, last, Batches::last, !loop)))
      return failure();
  }
  for (auto [pipeRank, classes] : llvm::enumerate(step.classes))
    if (classes.empty())
      return module.emitError()
             << "has no class for pipeline rank " << pipeRank;
  if (failed(reader.finish()))
    return failure();
  return step;
}

std::vector<Call> callsOf(spmd::ScheduleOp schedule) {
  std::vector<Call> calls;
  for (const spmd::FragmentRun &run :
       spmd::unroll(schedule, dist::PipelineAttr::kMostMicroBatches))
    if (run.kind && spmd::takesMicroBatch(*run.kind))
      calls.push_back({kindOf(*run.kind), run.stage, run.microBatch});
  return calls;
}

void writeSchedules(const StepProblem &step,
                    ArrayRef<std::vector<Action>> actions) {
  for (auto [pipeRank, ofRank] : llvm::enumerate(actions)) {
    std::vector<Stretch> stretches = fold(ofRank, step.problem.microBatches);
    for (spmd::ClassOp rankClass : step.classes[pipeRank]) {
      if (spmd::ScheduleOp old = rankClass.getSchedule())
        old.erase();
      OpBuilder builder(rankClass.getFunction(spmd::Phase::step));
      Location loc = rankClass.getLoc();
      auto schedule =
          builder.create<spmd::ScheduleOp>(loc, rankClass.getSymName());
      builder.createBlock(&schedule.getCalls());
      for (const Stretch &stretch : stretches) {
        OpBuilder::InsertionGuard guard(builder);
        if (stretch.trips > 1)
          builder.createBlock(
              &builder.create<spmd::RepeatOp>(loc, stretch.trips).getCalls());
        for (size_t i = stretch.begin; i < stretch.begin + stretch.size; ++i)
          writeAction(builder, loc, step, int64_t(pipeRank), ofRank[i]);
      }
      spmd::buildCall(builder, loc, spmd::FragmentKind::update);
    }
  }
}

std::string describe(const Call &call) {
  return (stringifyEnum(fragmentKindOf(call.kind)) + " stage " +
          Twine(call.stage) + " batch " + Twine(call.microBatch))
      .str();
}

} // namespace partita::pipeline
