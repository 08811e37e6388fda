//===- Sources.cpp - What operations depend on ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Apply/Sources.h"
#include "llvm/ADT/SetVector.h"

using namespace mlir;

namespace partita::stages {

bool isParameter(nn::VariableOp variable) {
  return variable.getRole() == nn::Role::parameter ||
         variable.getRole() == nn::Role::frozen;
}

Sources::Sources(func::FuncOp function, const SymbolTable &symbols) {
  DenseSet<Operation *> ofInputs;
  for (Operation &op : function.front().without_terminator()) {
    if (nn::isUpdate(&op))
      continue;
    llvm::SmallSetVector<nn::VariableOp, 4> used;
    if (isa<nn::ReadOp, nn::AssignOp>(op))
      if (auto variable = symbols.lookup<nn::VariableOp>(
              op.getAttrOfType<FlatSymbolRefAttr>("variable").getAttr());
          variable && variable.getRole() != nn::Role::optimizer)
        used.insert(variable);
    bool readsStaged = false, readsInput = false;
    for (Value operand : op.getOperands()) {
      Operation *producer = operand.getDefiningOp();
      readsStaged |= needsStage(producer);
      readsInput |= !producer || ofInputs.contains(producer);
      if (!needsStage(producer))
        for (nn::VariableOp variable : variablesOf(producer))
          used.insert(variable);
    }
    // Only one stage may hold a tensor that the model writes.
    auto hasOwner = [](nn::VariableOp variable) {
      return isParameter(variable) || variable->hasAttr(nn::kWrittenAttr);
    };
    if (readsStaged || isa<nn::AssignOp>(op) ||
        (readsInput && llvm::any_of(used, hasOwner)))
      staged.insert(&op);
    else if (readsInput)
      ofInputs.insert(&op);
    if (!used.empty())
      variables[&op].assign(used.begin(), used.end());
  }
}

} // namespace partita::stages
