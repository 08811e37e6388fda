//===- Parameters.cpp - Parameters by pattern -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Train/Parameters.h"
#include "dialects/NN/IR/NamePatterns.h"

using namespace mlir;
using namespace partita::nn;

namespace partita {

InFlightDiagnostic emitRuleError(MLIRContext *context, StringRef flag,
                                 StringRef text) {
  return emitError(UnknownLoc::get(context), flag + " '" + text + "': ");
}

Location sublayerOf(Operation *op, StringRef suffix) {
  return LayerName::of(op->getLoc()).locate(op->getContext(), suffix);
}

SmallVector<StringRef> tiedNamesOf(VariableOp weight) {
  SmallVector<StringRef> names;
  if (auto tied = weight->getAttrOfType<ArrayAttr>(kTiedNamesAttr))
    for (Attribute each : tied)
      if (auto name = dyn_cast<StringAttr>(each))
        names.push_back(name.getValue());
  return names;
}

uint64_t firstFreeStream(ModuleOp module) {
  uint64_t free = 0;
  module.walk([&](Operation *op) {
    if (auto stream = op->getAttrOfType<IntegerAttr>("stream"))
      free = std::max<uint64_t>(free, stream.getInt() + 1);
  });
  return free;
}

Parameters::Parameters(ModuleOp module) : context(module.getContext()) {
  for (auto variable : module.getOps<VariableOp>()) {
    Role role = variable.getRole();
    if (role == Role::parameter || role == Role::frozen)
      parameters.push_back(variable);
    else if (isConstant(role) && !variable->hasAttr(kUnreadAttr) &&
             isa<FloatType>(variable.getTensorType().getElementType()))
      constants.push_back(variable);
  }
  module.walk([&](ReadOp read) { reads[read.getVariable()].push_back(read); });
}

SmallVector<OpOperand *> Parameters::usesOf(VariableOp weight) const {
  SmallVector<OpOperand *> uses;
  auto views = llvm::to_vector_of<Operation *>(readsOf(weight));
  while (!views.empty())
    for (OpOperand &use : views.pop_back_val()->getUses())
      if (isa<ReshapeOp, TransposeOp, SliceOp>(use.getOwner()))
        views.push_back(use.getOwner());
      else
        uses.push_back(&use);
  return uses;
}

SmallVector<VariableOp> Parameters::select(StringRef flag,
                                           StringRef pattern) const {
  auto matches = [&](StringRef name) { return matchesPattern(pattern, name); };
  auto layerOf = [](OpOperand *use) {
    return LayerName::of(use->getOwner()->getLoc());
  };
  auto isReadByLayer = [&](Match match) {
    return [&, match](VariableOp each) {
      return llvm::any_of(usesOf(each), [&](OpOperand *use) {
        return matchLayer(pattern, layerOf(use)) <= match;
      });
    };
  };
  auto isReadInScope = [&](VariableOp each) {
    return llvm::any_of(usesOf(each), [&](OpOperand *use) {
      auto [scope, node] = layerOf(use).node.rsplit('/');
      return !node.empty() && matchesNameOrModule(pattern, scope);
    });
  };
  const std::function<bool(VariableOp)> readings[] = {
      [&](VariableOp each) { return matches(each.getSymName()); },
      [&](VariableOp each) {
        // A converter gives a folded weight a name without any scope.
        return matchesNameOrModule(pattern, each.getSymName()) ||
               (each.getSymName().find_first_of("./") == StringRef::npos &&
                isReadInScope(each));
      },
      [&](VariableOp each) {
        return llvm::any_of(tiedNamesOf(each), [&](StringRef name) {
          return matchesNameOrModule(pattern, name);
        });
      },
      [&](VariableOp each) { return llvm::any_of(namesOf(each), matches); },
      isReadByLayer(Match::node),
      isReadInScope,
      isReadByLayer(Match::name),
      isReadByLayer(Match::wildcard),
      isReadByLayer(Match::module)};
  for (const auto *weights : {&parameters, &constants})
    for (const auto &fits : readings)
      if (auto found = llvm::make_filter_range(*weights, fits); !found.empty())
        return llvm::to_vector(found);
  auto names = llvm::map_to_vector(
      parameters, [](VariableOp each) { return each.getSymName().str(); });
  emitRuleError(context, flag, pattern)
      << "no parameter matches; " << nearNames("parameters", pattern, names)
      << " (partita lint lists all)";
  return {};
}

} // namespace partita
