//===- Targets.cpp - Values that have a place of their own ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The part of FunctionMemory that lets variables, gradients, results and
// messages be computed where they have to end up. BufferAssignment.h has the
// terms.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Function.h"
#include "passes/Schedule/BufferAssignment.h"

using namespace mlir;
using namespace partita;

/// Turns the storage of `value` into `target`, so that the value is computed
/// right there. Returns false if the storage is no ordinary temporary or has
/// another size. The caller then has to add a copy.
bool FunctionMemory::bind(Value value, const Storage &target) {
  Storage &storage = storages[storageOf(value)];
  // A gradient that is accumulated in its bucket is already in the right place.
  if (storage.isFixed() && storage.purpose == target.purpose &&
      target.purpose != spmd::Purpose::variable &&
      target.purpose != spmd::Purpose::result && storage.name == target.name &&
      storage.offset == target.offset)
    return true;
  if (!storage.isFree() || storage.bytes != target.bytes)
    return false;
  int64_t first = storage.first, last = storage.last;
  storage = target;
  storage.first = first;
  storage.last = last;
  fixedStorages[std::to_string(static_cast<int>(target.purpose)) + "/" +
                target.name] = storageOf(value);
  return true;
}

/// Whether `next` may overwrite `variable` as it is computed. No later
/// operation may read the old value.
bool FunctionMemory::canReplace(Value next, const Storage &variable) const {
  Operation *producer = next.getDefiningOp();
  if (!producer || !next.hasOneUse())
    return false;
  // A loop may read the old value where it writes the new one.
  bool isLoop = isa<nn::FusedOp>(producer);
  if (!isLoop && !isa<spmd::ReshardOp>(producer))
    return false;
  int64_t written = indexOf(producer);
  return llvm::all_of(storageOfValue, [&](const auto &entry) {
    auto [value, storage] = entry;
    if (storages[storage].purpose != spmd::Purpose::variable ||
        storages[storage].name != variable.name)
      return true;
    int64_t last = lastUseOf(value);
    return isLoop ? last <= written && value.getType() == next.getType()
                  : last < written;
  });
}

/// Binds each variable's next value and each gradient to its place, or adds a
/// copy to that place.
void FunctionMemory::bindTargets() {
  // Variables are bound first, because their condition is the strictest: the
  // old value may still be read. Gradients follow.
  for (Operation &op : function.front()) {
    auto assign = dyn_cast<nn::AssignOp>(op);
    if (!assign)
      continue;
    Storage target = memory.variable(assign.getVariable());
    // If a copy is needed, it comes at the end of the fragment or function:
    // after the readers of the old value, but before the next micro-batch's
    // forward pass.
    int64_t end = fragments.isMarked()
                      ? fragments.endOf(fragments.at(indexOf(assign)))
                      : indexOf(function.front().getTerminator());
    // An assignment that the model makes explicitly, unlike that of a running
    // statistic, is copied at once, since the optimizer may update the same
    // variable later. That is safe, because `isolateWrites` (Fragments.h) has
    // given all later readers of the old value a copy of it.
    if (assign.isOfModel())
      end = indexOf(assign) + 1;
    if (!canReplace(assign.getValue(), target) ||
        !bind(assign.getValue(), target))
      copies.push_back({end - 1, assign.getValue(), addStorage(target)});
  }
  auto bindGradient = [&](Value gradient, const Storage &target, bool mayBind) {
    if (!mayBind || !bind(gradient, target))
      copies.push_back({arrivals.readyAt(gradient.getDefiningOp()), gradient,
                        addStorage(target)});
  };
  // A bucket is reduced in place, so a gradient that has other readers must be
  // copied into it. For example, two biases that are added in a row have the
  // same gradient value.
  for (Operation &op : function.front()) {
    if (!nn::isUpdate(&op) ||
        temporaryGradients.contains(nn::updatedVariable(&op)))
      continue;
    Value gradient = localGradient(&op);
    bool isReducedInBucket = gradient != op.getOperand(0);
    bindGradient(gradient, memory.gradient(nn::updatedVariable(&op)),
                 !isReducedInBucket || hasOneReader(gradient));
  }
  // A temporary bucket is freed once it is sent, so here too a gradient that
  // has other readers must be copied.
  for (const Bucket &bucket : memory.getBuckets())
    for (StringRef name : bucket.parameters)
      if (Value gradient = temporaryGradients.lookup(name))
        bindGradient(gradient, member(TimedTask::send, name),
                     isShardedSum(gradient.getDefiningOp()) ||
                         hasOneReader(gradient));
}

/// Whether only `fragment` writes and reads the storage of `value`, apart from
/// returning it.
bool FunctionMemory::staysIn(Value value, size_t fragment) const {
  auto isInside = [&](Operation *op) {
    return op && fragments.at(indexOf(op)) == fragment;
  };
  return llvm::all_of(storageOfValue, [&](const auto &entry) {
    auto [other, storage] = entry;
    return storage != storageOf(value) ||
           (isInside(other.getDefiningOp()) &&
            llvm::all_of(other.getUses(), [&](OpOperand &use) {
              return isa<func::ReturnOp>(use.getOwner())
                         ? fragments.ofResult(use) == fragment
                         : isInside(use.getOwner());
            }));
  });
}

/// Does the same for the results. Those of a function are the caller's tensors,
/// which only the call that returns them may touch.
void FunctionMemory::bindResults() {
  bool areCallers = nn::compilesToFunction(function);
  for (OpOperand &use : function.front().getTerminator()->getOpOperands()) {
    unsigned i = use.getOperandNumber();
    Value value = use.get();
    size_t fragment = fragments.ofResult(use);
    auto name = function.getResultAttrOfType<StringAttr>(i, nn::kNameAttr);
    Storage target = memory.result(
        function.getName(), name ? name.str() : "result" + std::to_string(i));
    if ((areCallers && !staysIn(value, fragment)) || !bind(value, target))
      copies.push_back(
          {fragments.endOf(fragment) - 1, value, addStorage(target)});
  }
}

/// Gives each send to another pipeline stage a mailbox, the buffer that the
/// message is sent from. The value's own storage becomes the mailbox if it is
/// written only in the fragment of the send, and only before the send.
void FunctionMemory::bindMailboxes() {
  for (auto send : function.getOps<spmd::SendOp>()) {
    int id = storageOf(send.getX());
    int64_t sent = indexOf(send), mark = fragments.markOf(fragments.at(sent));
    auto isInTime = [&](const std::pair<Value, int> &entry) {
      Operation *producer = entry.first.getDefiningOp();
      return entry.second != id || isa<nn::ReshapeOp>(producer) ||
             (mark < indexOf(producer) && indexOf(producer) < sent);
    };
    if (!storages[id].isFree() || !llvm::all_of(storageOfValue, isInTime))
      id = addTemporary(send.getX(), nameOf(send));
    storages[id].users = {{fragments.at(sent)}, int64_t(send.getChannel())};
    mailboxes[send] = id;
  }
}
