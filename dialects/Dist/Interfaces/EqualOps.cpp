//===- EqualOps.cpp - Operations that repeat earlier ones -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/EqualOps.h"

using namespace mlir;
using namespace partita::dist;

bool EqualOps::Key::operator==(const Key &other) const {
  return parts == other.parts && positions == other.positions &&
         op->getName().compareOpProperties(op->getPropertiesStorage(),
                                           other.op->getPropertiesStorage());
}

Operation *EqualOps::firstLike(Operation *op, ArrayRef<const void *> facts) {
  if (!llvm::all_of(op->getRegions(), std::mem_fn(&Region::empty)))
    return op;
  Key key{op, {}, {}, 0};
  key.parts = {op->getName().getAsOpaquePointer(),
               op->getRawDictionaryAttrs().getAsOpaquePointer()};
  llvm::SmallVector<Value, 8> operands(op->getOperands());
  for (Value operand : operands) {
    key.parts.push_back(operand.getType().getAsOpaquePointer());
    key.positions.push_back(
        unsigned(llvm::find(operands, operand) - operands.begin()));
  }
  for (Type type : op->getResultTypes())
    key.parts.push_back(type.getAsOpaquePointer());
  // No type is null, so this ends the results.
  key.parts.push_back(nullptr);
  key.parts.append(facts.begin(), facts.end());
  key.hash = llvm::hash_combine(
      op->hashProperties(),
      llvm::hash_combine_range(key.parts.begin(), key.parts.end()));
  auto known = firsts.find(key);
  return (known == firsts.end() ? firsts.insert(std::move(key)).first : known)
      ->op;
}
