//===- ShardedReads.cpp - Reads of sharded parameters ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/ShardedReads.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/NN/IR/Pass.h"
#include "mlir/IR/IRMapping.h"
#include "passes/Schedule/Fragments.h"
#include "llvm/ADT/SetVector.h"

using namespace mlir;
using namespace partita;

bool partita::hasShardedValue(nn::VariableOp variable) {
  auto sync = variable->getAttrOfType<dist::SyncAttr>(dist::kSyncAttr);
  if (sync && variable->hasAttr(spmd::kReadsOnlyCopyAttr))
    return dist::zeroStageOf(sync.getMethod()) > 0;
  return dist::placementsOf(sync).shardsValue();
}

/// The reads of `sharded`, and what follows from them without samples.
static llvm::SetVector<Operation *>
derivedOperations(func::FuncOp function, const llvm::StringSet<> &sharded) {
  llvm::SetVector<Operation *> derived;
  llvm::DenseSet<Operation *> withoutSamples;
  for (Operation &op : function.front().without_terminator()) {
    auto read = dyn_cast<nn::ReadOp>(op);
    bool isDerived = read && sharded.contains(read.getVariable());
    bool isWithout = read || isMemoryEffectFree(&op);
    for (Value operand : op.getOperands()) {
      isWithout &= withoutSamples.contains(operand.getDefiningOp());
      isDerived |= derived.contains(operand.getDefiningOp());
    }
    if (isWithout)
      withoutSamples.insert(&op);
    if (isWithout && isDerived)
      derived.insert(&op);
  }
  return derived;
}

void partita::separateShardedReads(func::FuncOp function,
                                   const llvm::StringSet<> &sharded) {
  llvm::SetVector<Operation *> derived = derivedOperations(function, sharded);
  Operation *backwardBegin = &*std::next(
      function.front().begin(), FragmentMap(function).getBackwardBegin());
  nn::Pass pass = nn::Pass::forward;
  IRMapping copies;
  for (Operation &user : function.front()) {
    if (&user == backwardBegin && user.getNextNode()) {
      pass = nn::Pass::backward;
      copies.clear();
    }
    if (isa<spmd::BeginOp>(user))
      copies.clear();
    if (derived.contains(&user))
      continue;
    llvm::SetVector<Operation *> missing;
    auto require = [&](Operation *op) {
      for (Value operand : op->getOperands())
        if (derived.contains(operand.getDefiningOp()) &&
            !copies.contains(operand))
          missing.insert(operand.getDefiningOp());
    };
    require(&user);
    for (size_t i = 0; i < missing.size(); ++i)
      require(missing[i]);
    SmallVector<Operation *> ordered(missing.takeVector());
    llvm::sort(ordered, std::mem_fn(&Operation::isBeforeInBlock));
    OpBuilder builder(&user);
    for (Operation *op : ordered)
      nn::setPass(builder.clone(*op, copies), pass);
    for (OpOperand &operand : user.getOpOperands())
      operand.set(copies.lookupOrDefault(operand.get()));
  }
  for (Operation *op : llvm::reverse(derived))
    op->erase();
}
