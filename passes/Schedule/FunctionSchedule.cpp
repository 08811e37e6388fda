//===- FunctionSchedule.cpp - The scheduled form of one function ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Order and streams of one class function's launches and communications.
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/FunctionSchedule.h"
#include "dialects/NN/IR/Recomputed.h"
#include "mlir/IR/IRMapping.h"
#include "passes/Schedule/LossSection.h"

using namespace mlir;
using namespace partita;

namespace {

/// Writes the scheduled form of one function.
class FunctionSchedule {
public:
  FunctionSchedule(func::FuncOp function, const ClassMemory &classMemory,
                   const Timeline &timeline, const llvm::StringSet<> &lasting,
                   const CommunicationOrder &order)
      : function(function), classMemory(classMemory), lasting(lasting),
        memory(function, classMemory, timeline, order.overlap),
        overlap(order.overlap),
        out(OpBuilder(function), function.getLoc(), function.getName()) {
    for (StringRef name :
         {spmd::kClassAttr, spmd::kPhaseAttr, spmd::kTripsAttr})
      if (Attribute value = function->getAttr(name))
        out.getFunction()->setAttr(name, value);
    if (std::optional<spmd::Phase> phase = spmd::phaseOf(function))
      spmd::setPhase(out.getFunction(), *phase);
    buckets.emplace(out, classMemory, memory, timeline, order);
    loss = LossSection(function, memory);
  }

  /// Returns the bytes of the arena that the function needs.
  int64_t build() {
    buckets->advance(-1);
    emitCopies(-1);
    if (function.front().without_terminator().empty())
      finish();
    for (Operation &op : function.front().without_terminator()) {
      int64_t i = memory.indexOf(&op);
      out.section = loss.of(i);
      completeFor(&op);
      emitOp(&op);
      bool isLast = op.getNextNode() == function.front().getTerminator();
      if (isLast)
        finish();
      emitCopies(i);
      if (!isLast)
        buckets->advance(i);
    }
    // What is only declared waits for no bucket.
    buckets.reset();
    declareLasting();
    return memory.getArenaBytes();
  }

private:
  bool isStep() const { return spmd::phaseOf(function) == spmd::Phase::step; }

  /// Ends what is still in flight after the last operation.
  void finish() {
    for (const InFlight &entry : std::exchange(inFlight, {}))
      complete(entry);
    pending.append(buckets->finish());
    for (int64_t event : pending)
      out.wait(event);
  }

  //===--------------------------------------------------------------------===//
  // Buffers
  //===--------------------------------------------------------------------===//

  Value bufferOf(Value value, int id) {
    Storage storage = memory.get(id);
    if (buckets && storage.isFixed() &&
        llvm::is_contained({spmd::Purpose::variable, spmd::Purpose::gradient,
                            spmd::Purpose::unreduced},
                           storage.purpose))
      buckets->await(storage.name);
    storage.offset = memory.offsetOf(id);
    // The certificate counts samples in an input's first buffer.
    if (auto view = value.getDefiningOp<nn::ReshapeOp>();
        view && storage.purpose == spmd::Purpose::input)
      bufferOf(view.getX(), id);
    return out.declare(storage, nn::tensorType(value));
  }

  Value bufferOf(Value value) {
    return bufferOf(value, memory.storageOf(value));
  }

  /// A class without elements to compute does not use all inputs and variables
  /// that others use, but the runtime asks every class where they lie.
  void declareLasting() {
    auto declareOnce = [&](Value value) {
      const Storage &storage = memory.get(memory.storageOf(value));
      if (lasting.contains(storage.name) && !out.isDeclared(storage))
        bufferOf(value);
    };
    for (BlockArgument argument : function.getArguments())
      declareOnce(argument);
    for (auto read : function.getOps<nn::ReadOp>())
      declareOnce(read.getValue());
    // Whose reads have gone with what they were for.
    auto module = function->getParentOfType<ModuleOp>();
    if (!isStep())
      return;
    for (auto variable : module.getOps<nn::VariableOp>()) {
      if (!lasting.contains(variable.getSymName()))
        continue;
      Storage storage = classMemory.variable(variable.getSymName());
      if (!out.isDeclared(storage))
        out.declare(storage, classMemory.localType(storage.layout,
                                                   variable.getTensorType()));
    }
  }

  //===--------------------------------------------------------------------===//
  // Operations
  //===--------------------------------------------------------------------===//

  void emitOp(Operation *op) {
    if (isa<nn::ReadOp, nn::ReshapeOp, nn::AssignOp>(op) || nn::isUpdate(op) ||
        memory.isShardedSum(op))
      return;
    if (auto reduce = dyn_cast<spmd::AllReduceOp>(op)) {
      emitAllReduce(reduce);
      return;
    }
    if (std::optional<MoveView> move = asMove(op))
      emitMove(*move);
    else
      emitLaunch(op);
  }

  void emitLaunch(Operation *op) {
    SmallVector<Value> inputs, outputs;
    for (Value operand : op->getOperands())
      inputs.push_back(bufferOf(operand));
    for (Value result : op->getResults())
      outputs.push_back(bufferOf(result));
    NamedAttrList params(op->getAttrDictionary());
    params.erase(nn::kRecomputedAttr);
    Attribute split = params.erase(spmd::kSplitAttr);
    params.erase(spmd::kWholeAttr);
    params.erase(spmd::kStandsForAttr);
    auto launched =
        out.launch(op->getLoc(), op->getName().getStringRef(), inputs, outputs,
                   params.getDictionary(op->getContext()));
    if (!launched)
      return;
    if (split)
      launched->setAttr(dist::kSplitAttr, split);
    if (auto fused = dyn_cast<nn::FusedOp>(op))
      copyBody(fused, launched);
  }

  void copyBody(nn::FusedOp from, spmd::LaunchOp to) {
    IRMapping mapping;
    from.getBody().cloneInto(&to.getBody(), mapping);
    Operation *yield = to.getBody().front().getTerminator();
    OpBuilder inner(yield);
    inner.create<spmd::YieldOp>(yield->getLoc(), yield->getOperands());
    yield->erase();
  }

  void emitCopies(int64_t after) {
    for (const FunctionMemory::CopyStep &copy : memory.getCopies())
      if (copy.after == after) {
        completeValue(copy.from);
        out.launch(copy.from.getLoc(), "copy", bufferOf(copy.from),
                   bufferOf(copy.from, copy.to));
      }
  }

  //===--------------------------------------------------------------------===//
  // Communication
  //===--------------------------------------------------------------------===//

  /// Issues an all-reduce once the compute stream has come this far; returns
  /// the event that marks its end.
  int64_t communicate(spmd::AllReduceOp reduce, Value buffer,
                      const Twine &label) {
    out.release();
    out.communicate(reduce.getLoc(), spmd::Collective::all_reduce, buffer,
                    reduce.getAxes(), label, reduce.getReduction());
    return out.recordDone();
  }

  void launchReshard(const MoveView &move, StringRef kernel, ValueRange inputs,
                     Value output) {
    if (auto op = out.launch(move.op->getLoc(), kernel, inputs, output))
      op.setReshardAttr(move.reshard());
  }

  /// A collective whose result has not been waited for.
  struct InFlight {
    int64_t done = 0;
    /// Of a move, which still has to be unpacked.
    std::optional<MoveView> move;
    Value staging;
    /// Values that arrive with it.
    SmallVector<Value> values;
  };

  /// Waits for what `op` uses, and takes it from where it has arrived.
  void completeFor(Operation *op) {
    if (isa<nn::ReshapeOp>(op))
      return;
    for (Value operand : op->getOperands())
      completeValue(operand);
  }

  void completeValue(Value value) {
    value = rootOf(value);
    auto found = llvm::find_if(inFlight, [&](const InFlight &entry) {
      return llvm::is_contained(entry.values, value);
    });
    if (found == inFlight.end())
      return;
    InFlight entry = std::move(*found);
    inFlight.erase(found);
    complete(entry);
  }

  void complete(const InFlight &entry) {
    out.wait(entry.done);
    if (!entry.move)
      return;
    const MoveView &move = *entry.move;
    Value x = bufferOf(move.x), y = bufferOf(move.y);
    launchReshard(move, spmd::LaunchOp::kUnpack, {x, entry.staging}, y);
  }

  /// Notes a collective whose result is waited for when it is used.
  void start(InFlight entry) {
    bool atOnce = entry.move && entry.move->op->hasAttr(kAtOnceAttr);
    if (overlap && !atOnce)
      inFlight.push_back(std::move(entry));
    else
      complete(entry);
  }

  /// What a move is for: "conv1 reads x".
  std::string labelOf(const MoveView &move) const {
    std::string reader = memory.nameOf(move.op);
    std::string source = memory.sourceOf(move);
    return source == reader ? "values of " + reader
                            : reader + " reads " + source;
  }

  /// Every rank of the communicator takes part, also one that has nothing to
  /// send and nothing to receive.
  void emitMove(const MoveView &move) {
    Value x = bufferOf(move.x);
    if (move.isSlice())
      return launchReshard(move, spmd::LaunchOp::kSlice, x, bufferOf(move.y));
    int id = memory.stagingOf(move.op);
    const Storage &storage = memory.get(id);
    Value staging =
        out.declareFlat(storage.purpose, storage.name, memory.offsetOf(id),
                        storage.bytes, move.global.getElementType());
    launchReshard(move, spmd::LaunchOp::kPack, x, staging);
    out.release();
    auto call =
        out.communicate(move.op->getLoc(), *move.reshard().getKind(), staging,
                        move.axes, labelOf(move), move.reduction());
    call.setReshardAttr(move.reshard());
    start({out.recordDone(), move, staging, {move.y}});
  }

  void emitAllReduce(spmd::AllReduceOp reduce) {
    if (isBucketed(reduce))
      return;
    std::string name = locationName(reduce.getLoc());
    if (isReturnedOnly(reduce)) {
      int64_t done = communicate(reduce, bufferOf(reduce.getX()), name);
      if (overlap)
        pending.push_back(done);
      else
        out.wait(done);
      return;
    }
    auto joint = memory.getJoint().find(reduce);
    if (joint != memory.getJoint().end()) {
      emitJoint(joint->second);
      return;
    }
    for (auto &entry : memory.getJoint())
      if (llvm::is_contained(entry.second, reduce.getOperation()))
        return;
    // What was copied is combined where the copy lies.
    Value buffer = bufferOf(reduce.getY());
    start({communicate(reduce, buffer, "values of " + name),
           std::nullopt,
           Value(),
           {reduce.getY()}});
  }

  /// Several small values as one call.
  void emitJoint(ArrayRef<Operation *> members) {
    auto first = cast<spmd::AllReduceOp>(members.front());
    auto last = cast<spmd::AllReduceOp>(members.back());
    int64_t begin = memory.offsetOf(memory.storageOf(first.getX()));
    int64_t lastBegin = memory.offsetOf(memory.storageOf(last.getX()));
    auto type = nn::tensorType(last.getX());
    int64_t bytes = lastBegin + nn::byteSize(type) - begin;
    std::string name = locationName(first.getLoc());
    Value buffer = out.declareFlat(spmd::Purpose::bucket, name + " values",
                                   begin, bytes, type.getElementType());
    InFlight entry;
    std::string label = "values of " + name;
    llvm::StringSet<> names;
    for (Operation *member : members)
      names.insert(locationName(member->getLoc()));
    if (names.size() > 1)
      label += " and " + std::to_string(names.size() - 1) + " more";
    entry.done = communicate(first, buffer, label);
    for (Operation *member : members)
      entry.values.push_back(cast<spmd::AllReduceOp>(member).getY());
    start(std::move(entry));
  }

  func::FuncOp function;
  const ClassMemory &classMemory;
  /// Inputs and variables that some class uses.
  const llvm::StringSet<> &lasting;
  FunctionMemory memory;
  bool overlap;
  ScheduleBuilder out;
  std::optional<BucketSchedule> buckets;
  std::vector<InFlight> inFlight;
  /// Events that the end of the function waits for.
  SmallVector<int64_t> pending;
  LossSection loss;
};

} // namespace

int64_t partita::scheduleFunction(func::FuncOp function,
                                  const ClassMemory &memory,
                                  const Timeline &timeline,
                                  const llvm::StringSet<> &lasting,
                                  const CommunicationOrder &order) {
  return FunctionSchedule(function, memory, timeline, lasting, order).build();
}
