//===- RepeatedBlocks.cpp - A step with fewer of its blocks ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/RepeatedBlocks.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "dialects/Partita/HiddenDiagnostics.h"
#include "mlir/IR/Verifier.h"
#include "passes/Plan/Cost/LayerChain.h"
#include <climits>

using namespace mlir;

namespace partita::planner {

RepeatedBlocks::RepeatedBlocks(func::FuncOp step) : step(step) {
  stages::LayerChain chain(step, /*least=*/2, /*most=*/INT_MAX);
  int size = chain.size();
  std::vector<std::vector<const void *>> contents(size);
  std::vector<size_t> counts(size, 0);
  for (mlir::Operation &op : step.front()) {
    Place &place = places.emplace_back();
    place.layer = chain.layerOf(&op);
    if (place.layer < 0)
      continue;
    place.index = counts[place.layer]++;
    contents[place.layer].push_back(op.getName().getAsOpaquePointer());
    for (TypeRange types :
         {TypeRange(op.getOperandTypes()), TypeRange(op.getResultTypes())})
      for (Type type : types)
        contents[place.layer].push_back(type.getAsOpaquePointer());
  }
  // A longer period must leave more layers that can be removed.
  int removable = 0;
  for (int length = 1; 3 * length <= size; ++length)
    for (int layer = 0, run = 0; layer + length < size; ++layer) {
      run = contents[layer] == contents[layer + length] ? run + 1 : 0;
      if (int count = run / length + 1; (count - 2) * length > removable) {
        removable = (count - 2) * length;
        first = layer + 1 - run;
        period = length;
        blocks = count;
      }
    }
}

bool RepeatedBlocks::removeLayers(func::FuncOp copy, int begin, int end) const {
  auto ops = llvm::to_vector(llvm::make_pointer_range(copy.front()));
  DenseMap<std::pair<int, size_t>, mlir::Operation *> opAt;
  for (auto [op, place] : llvm::zip(ops, places))
    opAt[{place.layer, place.index}] = op;
  DenseMap<mlir::Operation *, Place> removed;
  for (auto [op, place] : llvm::zip(ops, places)) {
    auto isRemoved = [&](Value value) {
      return removed.contains(value.getDefiningOp());
    };
    // What has no layer goes with its operands, as the updates do.
    if (place.layer < 0 ? llvm::any_of(op->getOperands(), isRemoved)
                        : place.layer >= begin && place.layer < end) {
      removed[op] = place;
      continue;
    }
    // Later layers read from the last block before the gap, and earlier ones
    // take their gradients from the first block after it.
    for (OpOperand &operand : op->getOpOperands()) {
      if (!isRemoved(operand.get()))
        continue;
      Place from = removed[operand.get().getDefiningOp()];
      int layer = from.layer + (place.layer < begin ? 1 : -1) * (end - begin);
      if (from.layer < 0 || layer < first || layer >= first + blocks * period)
        return false;
      operand.set(opAt[{layer, from.index}]->getResult(
          cast<OpResult>(operand.get()).getResultNumber()));
    }
  }
  if (removed.contains(ops.back()))
    return false;
  for (mlir::Operation *op : llvm::reverse(ops))
    if (removed.contains(op))
      op->erase();
  nn::eraseDeadOperations(copy);
  return true;
}

static DenseSet<Attribute> variablesOf(func::FuncOp function) {
  DenseSet<Attribute> names;
  if (auto uses = SymbolTable::getSymbolUses(&function.getBody()))
    for (const SymbolTable::SymbolUse &use : *uses)
      names.insert(use.getSymbolRef().getRootReference());
  return names;
}

OwningOpRef<ModuleOp> RepeatedBlocks::keep(int kept) const {
  auto trained = step->getParentOfType<ModuleOp>();
  OwningOpRef<ModuleOp> module = trained.cloneWithoutRegions();
  // Some of these may be checked only in what is left out.
  module.get()->removeAttr(nn::kAssumptionsAttr);
  Block &body = module->getBodyRegion().emplaceBlock();
  auto copy = cast<func::FuncOp>(step->clone());
  body.push_back(copy);
  if (!removeLayers(copy, first + kept / 2 * period,
                    first + (blocks - kept / 2) * period))
    return nullptr;
  DenseSet<Attribute> before = variablesOf(step), after = variablesOf(copy);
  for (auto variable : trained.getOps<nn::VariableOp>())
    if (StringAttr name = variable.getSymNameAttr();
        after.contains(name) || !before.contains(name))
      body.getOperations().insert(copy->getIterator(), variable->clone());
  const HideDiagnostics hidden(trained.getContext());
  if (failed(verify(*module)))
    return nullptr;
  return module;
}

} // namespace partita::planner
