//===- ForwardPass.cpp - The forward pass as a chain ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Recompute/ForwardPass.h"
#include "dialects/Dist/Interfaces/Downcasts.h"
#include <numeric>

using namespace mlir;

namespace partita::recompute {

static int64_t bytesOf(Value value) {
  return nn::byteSize(nn::tensorType(value));
}

bool isView(Operation *op) {
  return isa<nn::ReshapeOp>(op) ||
         (isa<nn::CastOp>(op) &&
          bytesOf(op->getResult(0)) < bytesOf(op->getOperand(0)));
}

ForwardPass::ForwardPass(func::FuncOp step) {
  for (Operation &op : step.front())
    if (contains(&op))
      ops.push_back(&op);
  for (Value input : step.getArguments()) {
    activationOf[input] = activations.size();
    activations.push_back({bytesOf(input)});
  }
  SymbolTable symbols(step->getParentOp());
  for (Operation *op : ops) {
    if (llvm::none_of(op->getOperands(),
                      [&](Value x) { return activationOf.contains(x); }))
      continue;
    if (isView(op))
      activationOf.try_emplace(op->getResult(0),
                               activationOf.lookup(op->getOperand(0)));
    else
      addLayer(op, symbols);
  }
  widths.assign(layers.size() + 1, 0);
  for (const Activation &each : activations) {
    widths[each.first + 1] += each.bytes;
    widths[each.last + 1] -= each.bytes;
  }
  std::partial_sum(widths.begin(), widths.end(), widths.begin());
}

void ForwardPass::addLayer(Operation *op, SymbolTable &symbols) {
  int index = static_cast<int>(layers.size());
  Layer &layer = layers.emplace_back();
  layer.op = op;
  layerOps.insert(op);
  SmallVector<Value> sources(op->getOperands());
  while (!sources.empty()) {
    Value source = sources.pop_back_val();
    if (auto it = activationOf.find(source); it != activationOf.end()) {
      activations[it->second].last = index;
      continue;
    }
    // What many layers share, as a table of positions, belongs to none.
    SmallVector<Operation *> users(source.getUsers());
    llvm::erase_if(users, [](Operation *user) { return !contains(user); });
    bool isOwn = llvm::all_equal(users);
    Operation *producer = source.getDefiningOp();
    if (auto read = dyn_cast<nn::ReadOp>(producer)) {
      auto weight = symbols.lookup<nn::VariableOp>(read.getVariable());
      nn::Role role = weight.getRole();
      if (role == nn::Role::parameter || role == nn::Role::frozen ||
          (nn::isConstant(role) && isOwn))
        layer.weights.push_back(weight);
    } else if (isOwn) {
      // The 16-bit copy of a trained weight is kept in any case.
      nn::ReadOp weight = dist::weightCastBy(producer);
      bool isKept =
          weight &&
          symbols.lookup<nn::VariableOp>(weight.getVariable()).getRole() ==
              nn::Role::parameter;
      if (!isa<nn::ReshapeOp>(producer) && !isKept)
        layer.savedBytes += savedBytesOf(source);
      for (Value operand : producer->getOperands())
        if (!llvm::is_contained(sources, operand))
          sources.push_back(operand);
    } else if (nn::ReadOp weight = dist::weightCastBy(producer)) {
      // The calls of one module share the 16-bit copy of its weight.
      auto variable = symbols.lookup<nn::VariableOp>(weight.getVariable());
      if (!nn::isConstant(variable.getRole()))
        sources.push_back(weight);
    }
  }
  for (Value result : op->getResults()) {
    activationOf[result] = activations.size();
    activations.push_back({bytesOf(result), index, index});
    layer.savedBytes += savedBytesOf(result);
  }
}

/// The largest of the views of `value` that the backward pass reads.
int64_t ForwardPass::savedBytesOf(Value value) const {
  int64_t bytes = 0;
  for (Operation *user : value.getUsers()) {
    if (!contains(user))
      return bytesOf(value);
    if (isView(user))
      bytes = std::max(bytes, savedBytesOf(user->getResult(0)));
  }
  return bytes;
}

int ForwardPass::narrowestCut(int first, int last) const {
  int best = first;
  for (int cut = first; cut <= last; ++cut)
    if (widths[cut] <= widths[best])
      best = cut;
  return best;
}

} // namespace partita::recompute
