//===- AbsentValues.cpp - Variables whose values are unknown --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/AbsentValues.h"

using namespace mlir;

std::string partita::nn::describeAbsentValues(ModuleOp module) {
  SmallVector<StringRef> trained, others;
  for (auto variable : module.getOps<VariableOp>()) {
    auto unread = variable->getAttrOfType<StringAttr>(kUnreadAttr);
    // A run does without what it neither reads nor counts in.
    if (lacksValues(variable) && (!unread || variable->hasAttr(kPerStepAttr)))
      (variable.getRole() == Role::parameter ||
               variable.getRole() == Role::state
           ? trained
           : others)
          .push_back(unread ? unread.getValue() : variable.getSymName());
  }
  if (trained.empty() && others.empty())
    return "";
  auto spell = [](ArrayRef<StringRef> names) {
    std::string text = "'" + names.front().str() + "'";
    if (names.size() > 1)
      text += " and " + std::to_string(names.size() - 1) + " more";
    return text;
  };
  std::string text =
      "the model was exported from the meta device, and has no values for " +
      spell(llvm::to_vector(llvm::concat<StringRef>(trained, others))) +
      "; to train it, give them with --weights FILE";
  if (!trained.empty())
    text += ", or draw the weights with --init [PATTERN=]RULE";
  if (!others.empty())
    text += ". --init draws no buffers and no frozen weights (" +
            spell(others) +
            "); a module that is built under accelerate's "
            "init_empty_weights() keeps its buffers";
  return text;
}
