//===- FreezeParameters.cpp - Parameters that are not trained -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Only the role changes: gradients are built for what depends on a parameter.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Pretrained.h"
#include "passes/Train/IdleWeights.h"
#include "passes/Train/Parameters.h"
#include "passes/Train/Passes.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_FREEZEPARAMETERS
#include "passes/Train/Passes.h.inc"
} // namespace partita

namespace {

struct FreezeParametersPass
    : partita::impl::FreezeParametersBase<FreezeParametersPass> {
  using FreezeParametersBase::FreezeParametersBase;

  void runOnOperation() override {
    Parameters parameters(getOperation());
    std::vector<std::pair<std::string, SmallVector<VariableOp>>> frozen;
    DenseSet<Operation *> unfrozen;
    auto change = [&](StringRef flag, StringRef pattern,
                      Role role) -> LogicalResult {
      bool sparesHead = pattern == kAllPretrained;
      SmallVector<VariableOp> matches =
          parameters.select(flag, sparesHead ? "*" : pattern);
      if (matches.empty())
        return failure();
      if (sparesHead)
        llvm::erase_if(matches, belongsToHead);
      if (role == Role::parameter)
        unfrozen.insert(matches.begin(), matches.end());
      else if (!sparesHead)
        frozen.emplace_back(pattern, matches);
      for (VariableOp weight : matches) {
        if (weight->hasAttr(kPackedAsAttr) && role == Role::parameter) {
          emitRuleError(&getContext(), flag, pattern)
              << "'" << weight.getSymName()
              << "' is stored in 4 bits; train an adapter for it with --lora";
          return failure();
        }
        if (weight->hasAttr(kWrittenAttr) && role == Role::frozen) {
          // The model's own code goes on writing it.
          weight.setRole(Role::state);
        } else if (!isConstant(weight.getRole())) {
          weight.setRole(role);
        } else if (role == Role::parameter) {
          emitRuleError(&getContext(), flag, pattern)
              << "'" << weight.getSymName()
              << "' is a constant of the model; --role '" << weight.getSymName()
              << "=weight' trains it";
          return failure();
        }
      }
      return success();
    };
    auto changeAll = [&](StringRef flag, ArrayRef<std::string> patterns,
                         Role role) {
      if (failed(applyRules(
              &getContext(), flag, lastOfEqualRules(patterns),
              [&](StringRef pattern) { return change(flag, pattern, role); })))
        signalPassFailure();
    };
    changeAll("--freeze", *freeze, Role::frozen);
    changeAll("--unfreeze", *unfreeze, Role::parameter);
    const SkippedLayers skipped(getOperation());
    for (const auto &[pattern, matches] : frozen)
      if (failed(skipped.refuse(pattern, matches, unfrozen)))
        signalPassFailure();
  }
};

} // namespace
