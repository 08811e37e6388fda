//===- Schedule.cpp - A scheduled module, read for printing ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Lines up the functions of the rank classes.
//
//===----------------------------------------------------------------------===//

#include "codegen/Emit/Schedule.h"
#include "dialects/Dist/IR/Servers.h"
#include "dialects/NN/IR/NNDialect.h"
#include "dialects/NN/Kernels/Terms.h"
#include "dialects/SPMD/IR/Entries.h"
#include "dialects/SPMD/IR/Offload.h"
#include "mlir/IR/OperationSupport.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringMap.h"
#include "llvm/ADT/TypeSwitch.h"

using namespace mlir;

namespace partita::codegen {

namespace {

constexpr size_t kNumPhases = spmd::getMaxEnumValForPhase() + 1;

/// The operations of a function without its return. Each fragment is followed
/// by its actions.
SmallVector<Operation *> operationsOf(func::FuncOp function) {
  SmallVector<Operation *> ops;
  for (Operation &op : function.getBody().front().without_terminator()) {
    ops.push_back(&op);
    if (auto fragment = dyn_cast<spmd::FragmentOp>(op))
      llvm::append_range(ops, llvm::make_pointer_range(*fragment.getBody()));
  }
  return ops;
}

/// The calls, transfers and loops of a function's schedule, without their
/// micro-batches, slots and trips.
std::string shapeOfSchedule(func::FuncOp function) {
  std::string shape;
  if (spmd::ScheduleOp schedule = spmd::scheduleOf(function))
    schedule.walk([&](Operation *op) {
      if (auto call = dyn_cast<spmd::CallOp>(op))
        shape += spmd::fragmentName(call.getKind(), call.getLast()) +
                 std::to_string(call.getStage());
      if (auto transfer = dyn_cast<spmd::TransferOp>(op))
        for (auto message :
             transfer.getMessages().getAsRange<spmd::MessageAttr>())
          shape += stringifyEnum(message.getDirection()).str() +
                   std::to_string(message.getChannel());
      shape += isa<spmd::RepeatOp>(op->getParentOp()) ? "," : ";";
    });
  return shape;
}

/// Compares two functions up to numbers: shapes, offsets, and the values of
/// numeric parameters.
class Comparison {
public:
  bool matches(func::FuncOp a, func::FuncOp b) {
    SmallVector<Operation *> left = operationsOf(a), right = operationsOf(b);
    if (left.size() != right.size())
      return false;
    for (auto [x, y] : llvm::zip_equal(left, right))
      if (!matches(x, y))
        return false;
    return true;
  }

private:
  bool matches(Operation *a, Operation *b) {
    if (a->getName() != b->getName() ||
        a->getNumOperands() != b->getNumOperands() ||
        a->getNumResults() != b->getNumResults() ||
        a->getAttr(spmd::kStagedAttr) != b->getAttr(spmd::kStagedAttr))
      return false;
    for (auto [x, y] : llvm::zip_equal(a->getOperands(), b->getOperands()))
      if (partner.lookup(x) != y)
        return false;
    for (auto [x, y] : llvm::zip_equal(a->getResults(), b->getResults()))
      partner[x] = y;
    // Servers: how many there are is a number, for which group is a name.
    auto first = dyn_cast<spmd::CommunicatorOp>(a);
    auto second = dyn_cast<spmd::CommunicatorOp>(b);
    if (first && (first.getGroup() != second.getGroup() ||
                  (first.getServers() > 0) != (second.getServers() > 0) ||
                  first.getReshardAttr() != second.getReshardAttr()))
      return false;
    return llvm::TypeSwitch<Operation *, bool>(a)
        .Case<spmd::BufferOp>([&](spmd::BufferOp x) {
          auto y = cast<spmd::BufferOp>(b);
          auto left = cast<MemRefType>(x.getBuffer().getType());
          auto right = cast<MemRefType>(y.getBuffer().getType());
          return x.getPurpose() == y.getPurpose() &&
                 x.getName() == y.getName() && x.getGlobal() == y.getGlobal() &&
                 x.getLayout() == y.getLayout() &&
                 x.getGroup() == y.getGroup() && x.getDepth() == y.getDepth() &&
                 x.getChannel() == y.getChannel() &&
                 left.getRank() == right.getRank() &&
                 left.getElementType() == right.getElementType();
        })
        .Case<spmd::LaunchOp>([&](spmd::LaunchOp x) {
          auto y = cast<spmd::LaunchOp>(b);
          return x.getKernel() == y.getKernel() &&
                 x.getStream() == y.getStream() &&
                 x.getInputs().size() == y.getInputs().size() &&
                 matchParams(x.getParamsAttr(), y.getParamsAttr()) &&
                 matchBodies(x.getBody(), y.getBody());
        })
        .Case<spmd::CommunicateOp>([&](spmd::CommunicateOp x) {
          auto y = cast<spmd::CommunicateOp>(b);
          return x.getKind() == y.getKind() &&
                 x.getMixPhase() == y.getMixPhase() &&
                 x.getReduction() == y.getReduction() &&
                 x.getStream() == y.getStream() && x.getAxes() == y.getAxes();
        })
        .Default([&](Operation *) {
          return a->getAttrDictionary() == b->getAttrDictionary();
        });
  }

  static bool matchParams(DictionaryAttr a, DictionaryAttr b) {
    if (!a || !b)
      return !a && !b;
    if (a.size() != b.size())
      return false;
    for (auto [x, y] : llvm::zip_equal(a, b)) {
      if (x.getName() != y.getName())
        return false;
      if (x.getValue() == y.getValue())
        continue;
      if (x.getName() == nn::kTermsAttr)
        return false;
      // Only numbers may differ; lists keep their length.
      if (isa<IntegerAttr>(x.getValue()) && isa<IntegerAttr>(y.getValue()))
        continue;
      if (isa<FloatAttr>(x.getValue()) && isa<FloatAttr>(y.getValue()))
        continue;
      auto left = dyn_cast<DenseI64ArrayAttr>(x.getValue());
      auto right = dyn_cast<DenseI64ArrayAttr>(y.getValue());
      if (!left || !right || left.size() != right.size())
        return false;
    }
    return true;
  }

  static bool matchBodies(Region &a, Region &b) {
    return OperationEquivalence::isRegionEquivalentTo(
        &a, &b, OperationEquivalence::IgnoreLocations);
  }

  DenseMap<Value, Value> partner;
};

/// The functions of one class.
using ClassFunctions = SmallVector<func::FuncOp, 3>;

bool matches(const ClassFunctions &a, const ClassFunctions &b) {
  return llvm::all_of(llvm::zip_equal(a, b), [](auto pair) {
    auto [x, y] = pair;
    if (!x || !y)
      return !x && !y;
    return shapeOfSchedule(x) == shapeOfSchedule(y) &&
           Comparison().matches(x, y);
  });
}

Phase makePhase(spmd::Phase kind, ArrayRef<func::FuncOp> functions) {
  Phase phase;
  phase.kind = kind;
  phase.name = stringifyEnum(kind).str();
  SmallVector<SmallVector<Operation *>> columns;
  for (func::FuncOp function : functions) {
    columns.push_back(operationsOf(function));
    if (spmd::ScheduleOp schedule = spmd::scheduleOf(function))
      phase.schedules.push_back(schedule);
  }
  for (size_t row = 0; row < columns.front().size(); ++row) {
    SmallVector<Operation *, 2> ops;
    for (const auto &column : columns)
      ops.push_back(column[row]);
    if (auto fragment = dyn_cast<spmd::FragmentOp>(ops.front())) {
      size_t begin = phase.actions.size();
      phase.fragments.push_back(
          {fragment, begin,
           begin + fragment.getBody()->getOperations().size()});
      continue;
    }
    auto first = dyn_cast<spmd::BufferOp>(ops.front());
    if (!first) {
      phase.actions.push_back({ops});
      continue;
    }
    Buffer buffer;
    auto type = cast<MemRefType>(first.getBuffer().getType());
    buffer.elementType = type.getElementType();
    buffer.shape.resize(type.getRank());
    for (Operation *op : ops) {
      auto each = cast<spmd::BufferOp>(op);
      buffer.ops.push_back(each);
      buffer.offset.push_back(each.getOffset());
      buffer.stride.push_back(each.getStride());
      auto shape = cast<MemRefType>(each.getBuffer().getType()).getShape();
      for (auto [sizes, size] : llvm::zip_equal(buffer.shape, shape))
        sizes.push_back(size);
    }
    phase.bufferOf[first.getBuffer()] = phase.buffers.size();
    phase.buffers.push_back(std::move(buffer));
  }
  if (phase.schedules.empty())
    phase.fragments = {{nullptr, 0, phase.actions.size()}};
  for (const Action &action : phase.actions)
    for (Value operand : action.op()->getOperands())
      ++phase.buffers[phase.bufferOf[operand]].uses;
  return phase;
}

/// Refuses what no scheduled function holds.
LogicalResult checkFunction(func::FuncOp function) {
  if (function.isExternal() || !function.getBody().hasOneBlock() ||
      function.getNumArguments() != 0)
    return function.emitError(
        "is no scheduled function: expected one block without arguments");
  for (Operation *op : spmd::actionsOf(function))
    if (!isa<spmd::LaunchOp, spmd::CommunicateOp, spmd::RecordOp, spmd::WaitOp,
             spmd::TransferOp, spmd::AwaitOp, spmd::CopyOp>(op))
      return op->emitError("is not an operation of a scheduled program; "
                           "schedule the module before emitting it");
  if (spmd::phaseOf(function) == spmd::Phase::accumulate)
    return function.emitError("is no function of a scheduled program; expected "
                              "its work in fragments of the step");
  return success();
}

} // namespace

const Phase *Group::find(spmd::Phase phase) const {
  auto it = llvm::find_if(
      phases, [&](const Phase &each) { return each.kind == phase; });
  return it == phases.end() ? nullptr : &*it;
}

FailureOr<Schedule> Schedule::read(ModuleOp module) {
  Schedule schedule;
  schedule.module = module;
  schedule.grid = module->getAttrOfType<dist::GridAttr>(dist::kGridAttr);
  if (!schedule.grid)
    return module.emitError() << "has no attribute " << dist::kGridAttr
                              << "; partition the module before emitting it";
  schedule.servers = dist::serversOf(module);
  int64_t ranks = schedule.grid.getNumRanks() + schedule.servers;
  schedule.classOfRank.assign(ranks, -1);

  llvm::StringMap<unsigned> classIndex;
  for (auto op : module.getOps<spmd::ClassOp>()) {
    if (!op.getArenaBytes())
      return op.emitError("has no arena_bytes; schedule the module before "
                          "emitting it");
    for (int64_t rank : op.getRanks()) {
      if (rank >= ranks || schedule.classOfRank[rank] != -1)
        return op.emitError() << "rank " << rank
                              << " is in another class, or not in the grid of "
                              << ranks << " ranks";
      schedule.classOfRank[rank] = static_cast<int>(schedule.classes.size());
    }
    classIndex[op.getSymName()] = schedule.classes.size();
    schedule.classes.push_back(op);
  }
  for (int64_t rank = 0; rank < ranks; ++rank)
    if (schedule.classOfRank[rank] == -1)
      return module.emitError() << "rank " << rank << " is in no spmd.class";

  std::vector<ClassFunctions> functions(schedule.classes.size(),
                                        ClassFunctions(kNumPhases));
  for (auto function : module.getOps<func::FuncOp>()) {
    auto owner = function->getAttrOfType<FlatSymbolRefAttr>(spmd::kClassAttr);
    std::optional<spmd::Phase> phase = spmd::phaseOf(function);
    if (!owner || !phase)
      continue;
    auto it = classIndex.find(owner.getValue());
    if (it == classIndex.end())
      return function.emitError() << "belongs to no class: found " << owner;
    if (failed(checkFunction(function)))
      return failure();
    functions[it->second][size_t(*phase)] = function;
  }

  // Classes of the same structure, in the order of their first member.
  for (unsigned c = 0; c < functions.size(); ++c) {
    if (!functions[c][0] && !module->hasAttr(spmd::kEvaluatesOnlyAttr))
      return schedule.classes[c].emitError("has no function of phase 'step'");
    bool isServers = schedule.classes[c].getServers();
    auto group = llvm::find_if(schedule.groups, [&](const Group &each) {
      // A text names its stages, so it serves one pipeline rank.
      return isServers == schedule.isServers(each) &&
             schedule.classes[c].getPipeRank() ==
                 schedule.classes[each.classes.front()].getPipeRank() &&
             matches(functions[each.classes.front()], functions[c]);
    });
    if (group == schedule.groups.end()) {
      schedule.groups.emplace_back();
      group = std::prev(schedule.groups.end());
    }
    group->classes.push_back(c);
  }
  for (Group &group : schedule.groups)
    for (size_t p = 0; p < kNumPhases; ++p) {
      SmallVector<func::FuncOp> members;
      for (unsigned c : group.classes)
        members.push_back(functions[c][p]);
      if (members.front())
        group.phases.push_back(makePhase(spmd::Phase(p), members));
    }
  return schedule;
}

} // namespace partita::codegen
