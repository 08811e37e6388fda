//===- StepPrinter.cpp - The schedule of an emitted step ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/StepPrinter.h"
#include "dialects/NN/IR/Function.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/raw_ostream.h"

using namespace mlir;

namespace partita::codegen {

using spmd::FragmentKind;

/// Applies `get` to the operation of each class.
template <typename OpT, typename Get>
static Number numberOf(ArrayRef<Operation *> ops, Get get) {
  Number number;
  for (Operation *op : ops)
    number.push_back(int64_t(get(cast<OpT>(op))));
  return number;
}

StepPrinter::StepPrinter(const Phase &step, NumberTable &numbers,
                         const ChannelObjects &channels)
    : step(step), numbers(numbers), channels(channels),
      isDivided(dist::MicroStepsAttr::of(
          step.schedules.front()->getParentOfType<ModuleOp>())) {
  step.schedules.front()->walk([&](spmd::CallOp call) {
    if (call.getKind() != FragmentKind::forward)
      return WalkResult::advance();
    firstStage = call.getStage();
    return WalkResult::interrupt();
  });
}

void StepPrinter::reserveNames(const Group &group, Names &names) {
  for (FragmentKind kind : {FragmentKind::prologue, FragmentKind::forward,
                            FragmentKind::backward, FragmentKind::update})
    for (bool isLast : {false, true})
      names.reserve(camelCase(spmd::fragmentName(kind, isLast)));
  for (const Phase &phase : group.phases)
    for (const Fragment &fragment : phase.fragments)
      if (fragment.op)
        names.reserve(functionName(fragment.op));
  names.reserve("batch");
  names.reserve("slot");
}

bool StepPrinter::beginsBatch(Fragment fragment) const {
  return fragment.op.getKind() == FragmentKind::forward &&
         fragment.op.getStage() == firstStage;
}

bool StepPrinter::hasFunction(Fragment fragment) const {
  return fragment.begin < fragment.end || (isDivided && beginsBatch(fragment));
}

bool StepPrinter::takesBatch(Fragment fragment) const {
  return (isDivided || !channels.pipe().empty()) &&
         spmd::takesMicroBatch(fragment.op.getKind());
}

bool StepPrinter::takesSlot(Fragment fragment) const {
  for (size_t i = fragment.begin; i < fragment.end; ++i)
    for (Value operand : step.actions[i].op()->getOperands())
      if (const Buffer &buffer = step.buffer(operand);
          buffer.hasSlots() && buffer.op().getDepth() == 0)
        return true;
  return false;
}

bool StepPrinter::printHead(raw_ostream &os, Fragment fragment) const {
  SmallVector<StringRef> parameters;
  if (takesBatch(fragment))
    parameters.push_back("std::int64_t batch");
  if (takesSlot(fragment))
    parameters.push_back("std::int64_t slot");
  os << "  void " << functionName(fragment.op) << "("
     << llvm::join(parameters, ", ")
     << (nn::compilesToFunction(fragment.op) ? ") override {\n" : ") {\n");
  FragmentKind kind = fragment.op.getKind();
  const std::string &pipe = channels.pipe();
  if (!pipe.empty() && kind == FragmentKind::update) {
    os << "    " << pipe << ".leaveStages();\n";
    return true;
  }
  if (!takesBatch(fragment))
    return false;
  if (!pipe.empty())
    os << "    " << pipe << ".begin(\"" << stringifyEnum(kind)
       << "\", /*stage=*/" << fragment.op.getStage() << ", batch);\n";
  if (isDivided)
    os << (beginsBatch(fragment) ? "    rank.loadBatch(batch);\n"
                                 : "    rank.selectBatch(batch);\n");
  return true;
}

void StepPrinter::printSchedule(raw_ostream &os) {
  os << "  void step() override {\n";
  printBlocks(os, SmallVector<Operation *>(step.schedules.begin(),
                                           step.schedules.end()));
  os << "  }\n";
}

void StepPrinter::printBlocks(raw_ostream &os, ArrayRef<Operation *> parents) {
  SmallVector<Operation *> ops;
  for (Operation *parent : parents)
    ops.push_back(&parent->getRegion(0).front().front());
  while (ops.front()) {
    print(os, ops);
    for (Operation *&op : ops)
      op = op->getNextNode();
  }
}

std::string StepPrinter::batchIn(Operation *op, const Number &first) {
  std::string batch = numbers.count(first, "microBatch");
  auto repeat = dyn_cast<spmd::RepeatOp>(op->getParentOp());
  if (!repeat)
    return batch;
  int64_t stride = repeat.getStride();
  return (stride == 1 ? "i" : std::to_string(stride) + " * i") +
         (batch == "0" ? "" : " + " + batch);
}

void StepPrinter::print(raw_ostream &os, ArrayRef<Operation *> ops) {
  unsigned indent = isa<spmd::RepeatOp>(ops.front()->getParentOp()) ? 6 : 4;
  if (auto transfer = dyn_cast<spmd::TransferOp>(ops.front()))
    return channels.printTransfer(os, indent, step, transfer, [&](size_t i) {
      return batchIn(
          transfer, numberOf<spmd::TransferOp>(ops, [i](spmd::TransferOp op) {
            return cast<spmd::MessageAttr>(op.getMessages()[i]).getBatch();
          }));
    });
  auto call = dyn_cast<spmd::CallOp>(ops.front());
  if (!call) {
    Number trips =
        numberOf<spmd::RepeatOp>(ops, [](auto op) { return op.getTrips(); });
    os << "    for (std::int64_t i = 0; i < " << numbers.count(trips, "trips")
       << "; ++i) {\n";
    printBlocks(os, ops);
    os << "    }\n";
    return;
  }
  auto fragment = llvm::find_if(step.fragments, [&](Fragment each) {
    return each.op.getKind() == call.getKind() &&
           each.op.getLast() == call.getLast() &&
           each.op.getStage() == call.getStage();
  });
  if (fragment == step.fragments.end() || !hasFunction(*fragment))
    return;
  SmallVector<std::string> args;
  if (takesBatch(*fragment))
    args.push_back(batchIn(call, numberOf<spmd::CallOp>(ops, [](auto op) {
                             return *op.getBatch();
                           })));
  if (takesSlot(*fragment))
    args.push_back("/*slot=*/" +
                   numbers.count(numberOf<spmd::CallOp>(
                                     ops, [](auto op) { return op.getSlot(); }),
                                 "slot"));
  os.indent(indent) << functionName(fragment->op) << "("
                    << llvm::join(args, ", ") << ");\n";
}

//===----------------------------------------------------------------------===//
// Tables
//===----------------------------------------------------------------------===//

LogicalResult printStepTables(raw_ostream &os, const Schedule &schedule,
                              llvm::function_ref<std::string()> lastSplits) {
  auto steps = dist::MicroStepsAttr::of(schedule.module);
  std::vector<int64_t> trips;
  int64_t mostLaunches = 1;
  bool overlaps = false;
  for (spmd::ClassOp op : schedule.classes) {
    func::FuncOp step = op.getFunction(spmd::Phase::step);
    spmd::ScheduleOp order = op.getSchedule();
    trips.push_back(order ? order.getNumMicroBatches() - 1 : 0);
    // An entry that only evaluates has no step.
    if (!step)
      continue;
    if (!steps && trips.back() > 0)
      return order.emitError("has several micro-batches, but the module does "
                             "not say which samples they have");
    if (steps && !order && !op.getServers())
      return op.emitError("has no spmd.schedule to load its micro-batches");
    int64_t launches = 0;
    for (const spmd::FragmentRun &run : spmd::unroll(step, /*mostTrips=*/1))
      launches +=
          run.times *
          llvm::count_if(run.actions,
                         llvm::IsaPred<spmd::LaunchOp, spmd::CommunicateOp,
                                       spmd::TransferOp, spmd::CopyOp>);
    mostLaunches = std::max(mostLaunches, launches);
    overlaps |= spmd::overlapsSteps(step);
  }
  if (overlaps)
    os << "  p.overlapsSteps = true;\n";
  if (!steps)
    return success();
  os << '\n';
  printComment(
      os,
      "Samples of a micro-batch and of the last one, micro-batches "
      "before the last per rank class, shards of the last one's inputs, "
      "launches per step.",
      2);
  printList(os, "  p.accumulation = Accumulation{",
            {std::to_string(steps.getSamples(/*ofStep=*/false)),
             std::to_string(steps.getSamples(/*ofStep=*/true)), braces(trips),
             lastSplits(), std::to_string(mostLaunches)},
            "};", 6);
  return success();
}

} // namespace partita::codegen
