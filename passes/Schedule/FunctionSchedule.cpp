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
#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/Recomputed.h"
#include "dialects/NN/IR/Signature.h"
#include "dialects/SPMD/IR/HostResults.h"
#include "dialects/SPMD/IR/StepOrder.h"
#include "mlir/IR/IRMapping.h"
#include "passes/Schedule/Mailboxes.h"

using namespace mlir;
using namespace partita;
using spmd::FragmentKind;

namespace {

/// A function has no buckets, so the collectives of its weights' gradients
/// stand among those of its layers.
spmd::Payload payloadOf(Operation *collective) {
  auto module = collective->getParentOfType<ModuleOp>();
  auto isOfWeight = [&](OpOperand &use) {
    StringAttr subject = nn::gradientSubjectOf(use);
    return subject && module.lookupSymbol<nn::VariableOp>(subject);
  };
  return nn::compilesToFunction(module) &&
                 (collective->hasAttr(dist::kSyncAttr) ||
                  llvm::any_of(collective->getUses(), isOfWeight))
             ? spmd::Payload::gradients
             : spmd::Payload::values;
}

/// Emits the operations of one function on tensors, in their order. The caller
/// decides into which fragments they go.
class FunctionSchedule {
public:
  FunctionSchedule(const ClassContext &context, const FunctionMemory &memory,
                   ScheduleBuilder &out, BucketSchedule &buckets)
      : function(memory.getFunction()), context(context), memory(memory),
        overlap(context.order.overlap), out(out), buckets(&buckets),
        fragments(memory.getFragments()), mailboxes(out, memory),
        next(&function.front().front()) {
    // Directions run inside the step's timeline.
    if (spmd::phaseOf(function) != spmd::Phase::directions)
      buckets.begin(memory);
  }

  /// Emits the operations before the one with the index `end`.
  void emitUpTo(int64_t end, spmd::Section section) {
    out.section = section;
    for (; next->getNextNode() && memory.indexOf(next) < end;
         next = next->getNextNode()) {
      int64_t i = memory.indexOf(next);
      buckets->advance(i - 1);
      if (i == 0)
        emitCopies(-1);
      completeFor(next);
      emitOp(next);
      // The copies after the last operation are left to `finish`.
      if (next->getNextNode()->getNextNode())
        emitCopies(i);
    }
  }

  /// Emits all fragments but the update. Returns them if one runs right after
  /// the other, so that buckets may be in flight between them.
  SmallVector<spmd::FragmentOp, 3> emitPasses(bool isLast) {
    if (fragments.isMarked()) {
      emitMarkedFragments(isLast);
      return {};
    }
    spmd::FragmentOp forward = out.beginFragment(FragmentKind::forward, isLast);
    emitForward(fragments.getBackwardBegin());
    buckets->advanceForward(fragments.getBackwardBegin() - 1);
    spmd::FragmentOp backward =
        out.beginFragment(FragmentKind::backward, isLast);
    emitUpTo(TimedTask::kEnd, spmd::Section::backward);
    drain();
    return {forward, backward};
  }

  /// Issues the remaining transfers, and waits for all.
  void finishMessages() { mailboxes.finish(); }

  /// Completes the collectives of layers that nobody has waited for.
  void drain() {
    for (const InFlight &entry : std::exchange(inFlight, {}))
      complete(entry);
  }

  /// Waits for the results and copies them to where they belong.
  void finish() {
    if (std::exchange(hasFinished, true))
      return;
    for (int64_t event : pending)
      out.wait(event);
    emitCopies(memory.indexOf(next) - 1);
  }

  /// A class without elements to compute does not use all inputs and variables
  /// that others use, but the runtime asks every class where they lie.
  void declareLasting() {
    // What is only declared waits for no bucket.
    buckets = nullptr;
    auto storageOf = [&](Value value) -> const Storage & {
      return memory.get(memory.storageOf(value));
    };
    for (BlockArgument argument : function.getArguments())
      if (context.lasting.contains(storageOf(argument).name))
        bufferOf(argument);
    if (spmd::phaseOf(function) == spmd::Phase::accumulate)
      return;
    for (auto read : function.getOps<nn::ReadOp>())
      if (const Storage &storage = storageOf(read);
          context.lasting.contains(storage.name) && !out.isDeclared(storage))
        bufferOf(read);
    if (spmd::phaseOf(function) != spmd::Phase::step)
      return;
    // The reads of these have gone with what they were for.
    auto module = function->getParentOfType<ModuleOp>();
    for (auto variable : module.getOps<nn::VariableOp>()) {
      if (!context.lasting.contains(variable.getSymName()))
        continue;
      Storage storage = context.memory.variable(variable.getSymName());
      if (!out.isDeclared(storage))
        out.declare(storage, context.memory.localType(
                                 storage.layout, variable.getTensorType()));
    }
  }

private:
  void emitForward(int64_t end) {
    emitUpTo(std::min(end, findLossBegin()), spmd::Section::forward);
    emitUpTo(end, spmd::Section::loss);
  }

  /// Any call may come next, so each fragment ends all that it has begun.
  void emitMarkedFragments(bool isLast) {
    for (size_t i = 0; i < fragments.getMarks().size(); ++i) {
      spmd::BeginOp mark = fragments.getMarks()[i];
      if (mark.getKind() == FragmentKind::update)
        return;
      out.beginFragment(mark.getKind(), isLast, mark.getStage());
      if (mark.getKind() == FragmentKind::forward)
        emitForward(fragments.endOf(i));
      else
        emitUpTo(fragments.endOf(i), spmd::Section::backward);
      buckets->advance(fragments.endOf(i) - 1);
      buckets->awaitTemporaries();
      drain();
    }
  }

  /// Traces show the loss as a section of its own: the last uninterrupted run
  /// of its operations in the forward fragment.
  int64_t findLossBegin() {
    int64_t end = fragments.getBackwardBegin(), begin = end;
    for (Operation &op : llvm::reverse(function.front())) {
      if (memory.indexOf(&op) >= end || isa<nn::ReadOp, nn::ReshapeOp>(op))
        continue;
      if (locationName(op.getLoc()) == "loss")
        begin = memory.indexOf(&op);
      else if (begin < end)
        break;
    }
    return begin;
  }

  //===--------------------------------------------------------------------===//
  // Buffers
  //===--------------------------------------------------------------------===//

  Value bufferOf(Value value, int id) {
    Storage storage = memory.get(id);
    if (buckets && storage.isFixed() &&
        llvm::is_contained({spmd::Purpose::variable, spmd::Purpose::gradient,
                            spmd::Purpose::unreduced, spmd::Purpose::downcast},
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

  //===--------------------------------------------------------------------===//
  // Operations
  //===--------------------------------------------------------------------===//

  void emitOp(Operation *op) {
    if (isa<spmd::BeginOp>(op))
      return mailboxes.beginFragment(fragments.at(memory.indexOf(op)));
    if (auto send = dyn_cast<spmd::SendOp>(op)) {
      if (int id = memory.mailboxOf(op); id != memory.storageOf(send.getX()))
        out.launch(op->getLoc(), "copy", bufferOf(send.getX()),
                   bufferOf(send.getX(), id));
      return;
    }
    if (isa<nn::ReshapeOp>(op)) {
      for (OpOperand &use : op->getUses())
        if (spmd::isHostResult(use.getOwner()))
          emitCopyToHost(use);
      return;
    }
    if (isa<nn::ReadOp, nn::AssignOp, spmd::ReceiveOp>(op) ||
        spmd::isHostResult(op) || nn::isUpdate(op) || memory.isShardedSum(op) ||
        memory.getInPlaceSums().isAbsorbed(op) || isStrip(op))
      return;
    if (isa<spmd::LoadShardOp, spmd::StepScalarOp>(op))
      return buckets->emitForDirection(op, bufferOf(op->getResult(0)));
    if (auto store = dyn_cast<spmd::StoreDirectionOp>(op))
      return buckets->emitForDirection(op, bufferOf(store.getX()));
    if (auto reduce = dyn_cast<spmd::AllReduceOp>(op)) {
      emitAllReduce(reduce);
      return;
    }
    if (auto move = dyn_cast<spmd::ReshardOp>(op))
      emitMove(move);
    else
      emitLaunch(op);
  }

  /// The certificate needs to know that a shared bias's gradient is partial,
  /// also on a rank that has a single sample or head.
  static void markSharedBias(Operation *op, Attribute unsharded,
                             NamedAttrList &params) {
    auto grad = dyn_cast<nn::AttentionGradOp>(op);
    if (!grad || !grad.getTrainsBias() || !unsharded)
      return;
    auto types = cast<DictionaryAttr>(unsharded).getAs<ArrayAttr>("results");
    auto bias =
        cast<ShapedType>(cast<TypeAttr>(types.getValue().back()).getValue());
    auto dq = cast<ShapedType>(cast<TypeAttr>(types[0]).getValue());
    auto sizes = op->getAttrOfType<DenseI64ArrayAttr>("global_shape");
    SmallVector<int64_t> shared;
    if (op->hasAttr(nn::kSharedBiasAttr) ||
        (bias.getDimSize(0) == 1 && dq.getDimSize(0) > 1))
      shared.push_back(0);
    if (bias.getDimSize(1) == 1 && sizes && sizes[1] > 1)
      shared.push_back(1);
    params.set(nn::kSharedBiasAttr,
               DenseI64ArrayAttr::get(op->getContext(), shared));
  }

  void emitLaunch(Operation *op) {
    SmallVector<Value> inputs, outputs;
    for (Value operand : op->getOperands())
      inputs.push_back(bufferOf(operand));
    for (Value result : op->getResults())
      outputs.push_back(bufferOf(result));
    // Buffer assignment has brought the operand to the result's place.
    if (isa<nn::InsertSliceOp>(op))
      inputs.front() = outputs.front();
    NamedAttrList params(op->getAttrDictionary());
    params.erase(nn::kPassAttr);
    Attribute split = params.erase(spmd::kSplitAttr);
    NamedAttrList marks;
    for (StringRef name :
         {spmd::kWindowsAttr, spmd::kPartialOverAttr, nn::kRecomputedAttr})
      if (Attribute mark = params.erase(name))
        marks.append(name, mark);
    markSharedBias(op, params.erase(spmd::kWholeAttr), params);
    params.erase(spmd::kStandsForAttr);
    if (auto terms = memory.getInPlaceSums().termsOf(op); !terms.empty())
      params.set(nn::kTermsAttr, nn::termsAttr(op->getContext(), terms));
    auto launched =
        out.launch(op->getLoc(), op->getName().getStringRef(), inputs, outputs,
                   params.getDictionary(op->getContext()));
    if (!launched)
      return;
    if (split)
      launched->setAttr(dist::kSplitAttr, split);
    for (NamedAttribute mark : marks)
      launched->setAttr(mark.getName(), mark.getValue());
    if (isa<nn::FusedOp, nn::FusedRowsOp>(op))
      copyBody(op->getRegion(0), launched);
  }

  /// `chunk` is an operand of the concat that stands for a result on the host.
  void emitCopyToHost(OpOperand &chunk) {
    Operation *concat = chunk.getOwner();
    Value whole = concat->getResult(0);
    Attribute number = concat->getAttr(spmd::kHostBufferAttr);
    spmd::BufferOp result =
        out.declare(memory.get(memory.storageOf(whole)),
                    nn::tensorType(whole).clone(ArrayRef<int64_t>{0}));
    result->setAttr(spmd::kHostBufferAttr, number);
    int64_t offset = 0;
    for (Value earlier :
         concat->getOperands().take_front(chunk.getOperandNumber()))
      offset += nn::byteSize(nn::tensorType(earlier));
    Builder builder(concat);
    NamedAttrList params;
    params.append(spmd::kHostBufferAttr, number);
    params.append("offset", builder.getI64IntegerAttr(offset));
    params.append("total", builder.getI64IntegerAttr(
                               nn::byteSize(nn::tensorType(whole))));
    completeValue(chunk.get());
    out.launch(concat->getLoc(), spmd::kCopyToHost, bufferOf(chunk.get()),
               result.getBuffer(), params.getDictionary(builder.getContext()));
  }

  void copyBody(Region &from, spmd::LaunchOp to) {
    IRMapping mapping;
    from.cloneInto(&to.getBody(), mapping);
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
                      const Twine &label, spmd::Payload purpose) {
    out.release();
    spmd::CommunicateOp call =
        out.communicate(reduce.getLoc(), spmd::Collective::all_reduce, purpose,
                        buffer, reduce.getAxes(), label, reduce.getReduction());
    if (auto sync = reduce->getAttrOfType<dist::SyncAttr>(dist::kSyncAttr);
        sync && sync.getAlgorithm() != dist::Algorithm::automatic)
      call.setAlgorithmAttr(
          spmd::AlgorithmAttr::get(out.getContext(), sync.getAlgorithm()));
    return out.recordDone();
  }

  void launchReshard(spmd::ReshardOp move, StringRef kernel, ValueRange inputs,
                     Value output, DictionaryAttr params = {}) {
    if (auto op = out.launch(move->getLoc(), kernel, inputs, output, params))
      op.setReshardAttr(move.getReshard());
  }

  /// A collective whose result has not been waited for.
  struct InFlight {
    int64_t done = 0;
    /// Of a move, which still has to be unpacked.
    spmd::ReshardOp move;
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
    for (InFlight entry : std::vector(inFlight))
      if (entry.move && memory.arrivalOf(entry.move) == memory.indexOf(op))
        completeValue(entry.move.getY());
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
    spmd::ReshardOp move = entry.move;
    Value x = bufferOf(move.getX());
    if (!isUnpackedInStrips(move))
      return launchReshard(move, spmd::LaunchOp::kUnpack, {x, entry.staging},
                           bufferOf(move.getY()));
    SmallVector<Operation *> strips(move->getUsers());
    llvm::sort(strips, std::mem_fn(&Operation::isBeforeInBlock));
    for (Operation *strip : strips) {
      NamedAttrList params;
      params.append("starts", cast<nn::SliceOp>(strip).getStartsAttr());
      launchReshard(move, spmd::LaunchOp::kUnpack, {x, entry.staging},
                    bufferOf(strip->getResult(0)),
                    params.getDictionary(move->getContext()));
    }
  }

  /// Notes a collective whose result is waited for when it is used.
  void start(InFlight entry) {
    bool atOnce = entry.move && entry.move->hasAttr(spmd::kAtOnceAttr);
    if (overlap && !atOnce)
      inFlight.push_back(std::move(entry));
    else
      complete(entry);
  }

  /// What a move is for: "conv1 reads x".
  std::string labelOf(spmd::ReshardOp move) const {
    std::string reader = memory.nameOf(move);
    std::string source = memory.sourceOf(move);
    return source == reader ? "values of " + reader
                            : reader + " reads " + source;
  }

  /// Every rank of the communicator takes part, also one that has nothing to
  /// send and nothing to receive.
  void emitMove(spmd::ReshardOp move) {
    Value x = bufferOf(move.getX());
    if (isa<spmd::SliceOp>(move))
      return launchReshard(move, spmd::LaunchOp::kSlice, x,
                           bufferOf(move.getY()));
    int id = memory.stagingOf(move);
    const Storage &storage = memory.get(id);
    Value staging;
    if (id == memory.storageOf(move.getX()))
      staging = x;
    else if (id == memory.storageOf(move.getY()))
      staging = bufferOf(move.getY());
    else
      staging =
          out.declareFlat(storage.purpose, storage.name, memory.offsetOf(id),
                          storage.bytes, move.getGlobalType().getElementType());
    launchReshard(move, spmd::LaunchOp::kPack, x, staging);
    out.release();
    auto call = out.communicate(move->getLoc(), *move.getReshard().getKind(),
                                payloadOf(move), staging, move.getAxes(),
                                labelOf(move), move.getReduction());
    call.setReshardAttr(move.getReshard());
    start({out.recordDone(), move, staging, {move.getY()}});
  }

  void emitAllReduce(spmd::AllReduceOp reduce) {
    if (isBucketed(reduce))
      return;
    std::string name = locationName(reduce.getLoc());
    if (isReturnedOnly(reduce)) {
      int64_t done = communicate(reduce, bufferOf(reduce.getX()), name,
                                 spmd::Payload::result);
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
    spmd::Payload payload = payloadOf(reduce);
    start({communicate(reduce, buffer, stringifyEnum(payload) + " of " + name,
                       payload),
           /*move=*/nullptr,
           Value(),
           {reduce.getY()}});
  }

  /// Several small values as one call.
  void emitJoint(ArrayRef<Operation *> members) {
    // The operand of a later member may still be on its way from a collective.
    for (Operation *member : members)
      completeFor(member);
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
    spmd::Payload payload = payloadOf(first);
    std::string label = stringifyEnum(payload).str() + " of " + name;
    llvm::StringSet<> names;
    for (Operation *member : members)
      names.insert(locationName(member->getLoc()));
    if (names.size() > 1)
      label += " and " + std::to_string(names.size() - 1) + " more";
    entry.done = communicate(first, buffer, label, payload);
    for (Operation *member : members)
      entry.values.push_back(cast<spmd::AllReduceOp>(member).getY());
    start(std::move(entry));
  }

  func::FuncOp function;
  const ClassContext &context;
  const FunctionMemory &memory;
  bool overlap;
  ScheduleBuilder &out;
  BucketSchedule *buckets;
  const FragmentMap &fragments;
  MailboxSchedule mailboxes;
  /// The first operation that is not emitted yet.
  Operation *next;
  bool hasFinished = false;
  std::vector<InFlight> inFlight;
  /// The events after the reductions of results.
  SmallVector<int64_t> pending;
};

ScheduleBuilder buildFunction(func::FuncOp from, const Rings *rings = nullptr) {
  ScheduleBuilder out(OpBuilder(from), from.getLoc(), from.getName(), rings);
  for (StringRef name : {spmd::kClassAttr, spmd::kPhaseAttr})
    if (Attribute value = from->getAttr(name))
      out.getFunction()->setAttr(name, value);
  if (std::optional<spmd::Phase> phase = spmd::phaseOf(from))
    spmd::setPhase(out.getFunction(), *phase);
  return out;
}

/// Declares the arguments and results of a function in their order, which its
/// caller sees. Every class has all of them, even if its shard is empty.
void declareInterface(ScheduleBuilder &out, const ClassMemory &memory,
                      func::FuncOp step) {
  for (auto [i, type] : llvm::enumerate(step.getArgumentTypes()))
    out.declare(memory.input(step, i), cast<ShapedType>(type));
  for (auto [i, type] : llvm::enumerate(step.getResultTypes()))
    out.declare(memory.result(step.getName(), nn::resultName(step, i)),
                cast<ShapedType>(type));
}

/// Emits the prologue and its call, unless there is nothing to do in it.
void emitPrologue(ScheduleBuilder &out, BucketSchedule &buckets,
                  const FunctionMemory &first) {
  spmd::FragmentOp prologue = out.beginFragment(FragmentKind::prologue);
  buckets.emitPrologue(first);
  spmd::ScheduleOp schedule = spmd::scheduleOf(out.getFunction());
  auto call = dyn_cast<spmd::CallOp>(schedule.getBody()->front());
  if (call && call.getKind() == FragmentKind::prologue)
    return;
  if (prologue.getBody()->empty())
    return prologue.erase();
  auto builder = OpBuilder::atBlockBegin(schedule.getBody());
  spmd::buildCall(builder, schedule.getLoc(), FragmentKind::prologue);
}

} // namespace

void partita::scheduleFunction(const ClassContext &context,
                               const FunctionMemory &function) {
  ScheduleBuilder out = buildFunction(function.getFunction());
  BucketSchedule buckets(out, context.memory, context.order, /*isStep=*/false);
  FunctionSchedule body(context, function, out, buckets);
  body.emitUpTo(TimedTask::kEnd, spmd::Section::forward);
  body.drain();
  for (const BucketSchedule::InFlight &each : buckets.end())
    out.wait(each.event);
  body.finish();
  body.finishMessages();
  body.declareLasting();
}

void partita::scheduleRefresh(const ClassContext &context,
                              spmd::ClassOp classOp,
                              ArrayRef<func::FuncOp> functions) {
  if (llvm::none_of(context.memory.getBuckets(), [](const Bucket &bucket) {
        return bucket.copy.has_value();
      }))
    return;
  ScheduleBuilder out(OpBuilder(functions.back()), classOp.getLoc(),
                      ("refresh_" + classOp.getSymName()).str());
  out.getFunction()->setAttr(spmd::kClassAttr, FlatSymbolRefAttr::get(classOp));
  spmd::setPhase(out.getFunction(), spmd::Phase::refresh);
  BucketSchedule(out, context.memory, context.order, /*isStep=*/false)
      .emitRefresh();
}

void partita::scheduleStep(const ClassContext &context,
                           const FunctionMemory *loop,
                           const FunctionMemory &last,
                           const FunctionMemory *directions,
                           const Rings &rings) {
  ScheduleBuilder out = buildFunction(last.getFunction(), &rings);
  BucketSchedule buckets(out, context.memory, context.order, /*isStep=*/true);
  if (nn::compilesToFunction(out.getFunction()))
    declareInterface(out, context.memory, last.getFunction());
  emitPrologue(out, buckets, loop ? *loop : last);

  // These buckets are still in flight when the next forward call begins.
  std::vector<BucketSchedule::InFlight> carried;
  if (loop) {
    FunctionSchedule body(context, *loop, out, buckets);
    SmallVector<spmd::FragmentOp> fragments = body.emitPasses(/*isLast=*/false);
    body.finish();
    carried = buckets.end();
    if (!context.order.overlap)
      for (const BucketSchedule::InFlight &each : std::exchange(carried, {}))
        out.wait(each.event);
    body.declareLasting();
    for (auto [event, bucket] : carried)
      out.waitBeforeReuse(event, *bucket, fragments, /*previous=*/true);
    out.forgetBuffers(context.memory.getPersistentBytes());
  }

  FunctionSchedule body(context, last, out, buckets);
  SmallVector<spmd::FragmentOp> fragments = body.emitPasses(loop != nullptr);
  // The update has no slot, so it cannot read a result that lies in one.
  // A function has no call for it.
  if (spmd::scheduleOf(out.getFunction()).getNumSlots() > 1 ||
      nn::compilesToFunction(out.getFunction()))
    body.finish();
  fragments.push_back(out.beginFragment(FragmentKind::update));
  body.emitUpTo(TimedTask::kEnd, spmd::Section::update);
  body.drain();
  std::vector<BucketSchedule::InFlight> left = buckets.end();
  auto freeTemporaries = [&] {
    body.finish();
    for (auto [event, bucket] : std::exchange(carried, {}))
      if (!out.waitBeforeReuse(event, *bucket, fragments, /*previous=*/false))
        out.wait(event);
    for (const BucketSchedule::InFlight &each : std::exchange(left, {}))
      out.wait(each.event);
  };
  buckets.emitNorm();
  if (directions) {
    // Their temporaries overlay those of the step.
    freeTemporaries();
    FunctionSchedule inner(context, *directions, out, buckets);
    inner.emitUpTo(TimedTask::kEnd, spmd::Section::update);
    inner.drain();
    inner.finish();
  }
  SmallVector<int64_t> gathered = buckets.emitUpdates();
  // The next step finds its temporaries free and its parameters complete.
  freeTemporaries();
  for (int64_t event : gathered)
    out.wait(event);
  body.finishMessages();
  body.declareLasting();
}
