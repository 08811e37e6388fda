//===- StepPrinter.cpp - The schedule of an emitted step ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "codegen/Program/StepPrinter.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/raw_ostream.h"

using namespace mlir;

namespace partita::codegen {

using spmd::FragmentKind;

static std::string functionName(FragmentKind kind, bool isLast) {
  return camelCase(spmd::fragmentName(kind, isLast));
}

/// Applies `get` to the operation of each class.
template <typename OpT, typename Get>
static Number numberOf(ArrayRef<Operation *> ops, Get get) {
  Number number;
  for (Operation *op : ops)
    number.push_back(int64_t(get(cast<OpT>(op))));
  return number;
}

StepPrinter::StepPrinter(const Phase &step, NumberTable &numbers)
    : step(step), numbers(numbers),
      isDivided(dist::MicroStepsAttr::of(
          step.schedules.front()->getParentOfType<ModuleOp>())) {}

void StepPrinter::reserveNames(Names &names) {
  for (unsigned kind = 0; kind <= spmd::getMaxEnumValForFragmentKind(); ++kind)
    for (bool isLast : {false, true})
      names.reserve(functionName(FragmentKind(kind), isLast));
  names.reserve("batch");
  names.reserve("slot");
}

bool StepPrinter::hasFunction(Fragment fragment) const {
  return fragment.begin < fragment.end ||
         (isDivided && fragment.op.getKind() == FragmentKind::forward);
}

bool StepPrinter::takesBatch(Fragment fragment) const {
  return isDivided && (fragment.op.getKind() == FragmentKind::forward ||
                       fragment.op.getKind() == FragmentKind::backward);
}

bool StepPrinter::takesSlot(Fragment fragment) const {
  for (size_t i = fragment.begin; i < fragment.end; ++i)
    for (Value operand : step.actions[i].op()->getOperands())
      if (step.buffer(operand).hasSlots())
        return true;
  return false;
}

bool StepPrinter::printHead(raw_ostream &os, Fragment fragment) const {
  SmallVector<StringRef> parameters;
  if (takesBatch(fragment))
    parameters.push_back("std::int64_t batch");
  if (takesSlot(fragment))
    parameters.push_back("std::int64_t slot");
  os << "  void " << functionName(fragment.op.getKind(), fragment.op.getLast())
     << "(" << llvm::join(parameters, ", ") << ") {\n";
  if (!takesBatch(fragment))
    return false;
  os << (fragment.op.getKind() == FragmentKind::forward
             ? "    rank.loadBatch(batch);\n"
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

void StepPrinter::print(raw_ostream &os, ArrayRef<Operation *> ops) {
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
           each.op.getLast() == call.getLast();
  });
  if (fragment == step.fragments.end() || !hasFunction(*fragment))
    return;
  auto repeat = dyn_cast<spmd::RepeatOp>(call->getParentOp());
  SmallVector<std::string> args;
  if (takesBatch(*fragment)) {
    std::string batch = numbers.count(
        numberOf<spmd::CallOp>(ops, [](auto op) { return *op.getBatch(); }),
        "microBatch");
    if (repeat) {
      int64_t stride = repeat.getStride();
      batch = (stride == 1 ? "i" : std::to_string(stride) + " * i") +
              (batch == "0" ? "" : " + " + batch);
    }
    args.push_back(batch);
  }
  if (takesSlot(*fragment))
    args.push_back("/*slot=*/" +
                   numbers.count(numberOf<spmd::CallOp>(
                                     ops, [](auto op) { return op.getSlot(); }),
                                 "slot"));
  os.indent(repeat ? 6 : 4) << functionName(call.getKind(), call.getLast())
                            << "(" << llvm::join(args, ", ") << ");\n";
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
                         llvm::IsaPred<spmd::LaunchOp, spmd::CommunicateOp>);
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
