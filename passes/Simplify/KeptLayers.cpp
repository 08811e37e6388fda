//===- KeptLayers.cpp - Layers that rewrites leave alone ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Simplify/KeptLayers.h"
#include "dialects/Partita/LayerName.h"
#include "dialects/Partita/PartitaDialect.h"
#include "mlir/Interfaces/SideEffectInterfaces.h"
#include "llvm/ADT/SetVector.h"
#include "llvm/ADT/StringSet.h"

using namespace mlir;

namespace partita::simplify {

static llvm::StringSet<> keptLayersAround(Operation *op) {
  llvm::StringSet<> names;
  if (auto list = op->getParentOfType<ModuleOp>()->getAttrOfType<ArrayAttr>(
          kKeptLayersAttr))
    for (auto name : llvm::make_filter_range(list, llvm::IsaPred<StringAttr>))
      names.insert(cast<StringAttr>(name).getValue());
  return names;
}

/// Returns the operations of `block` that its results or effects depend on.
static DenseSet<Operation *> liveOperationsOf(Block &block) {
  DenseSet<Operation *> live;
  for (Operation &op : llvm::reverse(block))
    if (!wouldOpBeTriviallyDead(&op) ||
        llvm::any_of(op.getUsers(),
                     [&](Operation *user) { return live.contains(user); }))
      live.insert(&op);
  return live;
}

void keepLayer(ModuleOp module, StringRef name) {
  llvm::SetVector<Attribute> names;
  if (auto list = module->getAttrOfType<ArrayAttr>(kKeptLayersAttr))
    names.insert(list.begin(), list.end());
  names.insert(StringAttr::get(module.getContext(), name));
  module->setAttr(kKeptLayersAttr,
                  ArrayAttr::get(module.getContext(), names.getArrayRef()));
}

bool isKept(Operation *op) {
  return keptLayersAround(op).contains(LayerName::of(op->getLoc()).name);
}

bool replaceUnlessKept(Value from, Value to) {
  llvm::StringSet<> kept = keptLayersAround(from.getDefiningOp());
  if (kept.empty()) {
    from.replaceAllUsesWith(to);
    return true;
  }
  Block &block = *from.getParentBlock();
  DenseSet<Operation *> before = liveOperationsOf(block);
  auto uses = llvm::to_vector(llvm::make_pointer_range(from.getUses()));
  from.replaceAllUsesWith(to);
  DenseSet<Operation *> after = liveOperationsOf(block);
  if (llvm::all_of(before, [&](Operation *op) {
        return after.contains(op) ||
               !kept.contains(LayerName::of(op->getLoc()).name);
      }))
    return true;
  for (OpOperand *use : llvm::reverse(uses))
    use->set(from);
  return false;
}

} // namespace partita::simplify
