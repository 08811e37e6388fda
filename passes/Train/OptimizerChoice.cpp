//===- OptimizerChoice.cpp - The optimizer of each parameter --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Train/OptimizerChoice.h"
#include "dialects/NN/IR/Updates.h"
#include "passes/Train/LinearLayers.h"
#include "passes/Train/Passes.h"
#include "passes/Train/RuleText.h"

using namespace mlir;

namespace partita {

#define GEN_PASS_DEF_MARKHIDDENMATRICES
#include "passes/Train/Passes.h.inc"

namespace {

struct MarkHiddenMatricesPass
    : impl::MarkHiddenMatricesBase<MarkHiddenMatricesPass> {
  void runOnOperation() override {
    ModuleOp module = getOperation();
    Parameters weights(module);
    auto mark = [&](nn::VariableOp weight, int64_t matrices) {
      weight->setAttr(kHiddenMatricesAttr,
                      Builder(module).getI64IntegerAttr(matrices));
    };
    for (LinearWeight each : hiddenLinearWeights(module, weights)) {
      ArrayRef<int64_t> shape = each.variable.getTensorType().getShape();
      mark(each.variable, ShapedType::getNumElements(shape.drop_back(2)));
    }
    for (nn::VariableOp filter : hiddenFilters(module, weights))
      mark(filter, 1);
  }
};

} // namespace

static std::string problemOf(const OptimizerChoice &choice) {
  return choice.optimizer->check(choice.optimizer->withDefaults(choice.given));
}

static LogicalResult applyRule(StringRef text, const GroupRule &rule,
                               ArrayRef<nn::VariableOp> members,
                               OptimizerChoices &choices) {
  auto refuse = [&] {
    return emitRuleError(members[0]->getContext(), "--group", text);
  };
  nn::Hyperparameters taken;
  for (nn::VariableOp member : members) {
    OptimizerChoice &own = choices[member];
    if (rule.optimizer)
      own.optimizer = rule.optimizer;
    for (const auto &[name, value] : rule.values)
      own.given[name] = value;
    taken.merge(own.optimizer->withDefaults({}));
    if (std::string problem = problemOf(own); !problem.empty())
      return refuse() << problem;
  }
  for (const auto &each : rule.values)
    if (taken.count(each.first) == 0)
      return refuse() << "its parameters are trained by "
                      << choices[members[0]].optimizer->name
                      << ", which has no " << each.first;
  return success();
}

FailureOr<OptimizerChoices> chooseOptimizers(ModuleOp module,
                                             const OptimizerChoice &flags,
                                             ArrayRef<std::string> groups) {
  OptimizerChoice others = flags;
  if (!flags.optimizer->partner.empty())
    others.optimizer = nn::findOptimizer(flags.optimizer->partner);
  for (const OptimizerChoice &each : {flags, others})
    if (std::string problem = problemOf(each); !problem.empty())
      return module.emitError(problem);
  OptimizerChoices choices;
  for (auto variable : module.getOps<nn::VariableOp>())
    choices[variable] = variable->hasAttr(kHiddenMatricesAttr) ? flags : others;

  Parameters parameters(module);
  std::vector<const nn::Optimizer *> inUse = {flags.optimizer};
  for (auto [i, text] : llvm::enumerate(groups)) {
    // A rule builds on the earlier ones, so only an immediate repetition of it
    // is sure to change nothing.
    if (i > 0 && text == groups[i - 1])
      continue;
    GroupRule rule;
    if (std::string expected = rule.parse(text, inUse); !expected.empty())
      return emitRuleError(module.getContext(), "--group", text)
             << "expected " << expected;
    SmallVector<nn::VariableOp> members =
        parameters.select("--group", rule.pattern);
    if (members.empty() || failed(applyRule(text, rule, members, choices)))
      return failure();
  }

  bool isUsed = flags.optimizer->partner.empty();
  for (nn::VariableOp each : parameters.all()) {
    if (each.getRole() != nn::Role::parameter)
      continue;
    const nn::Optimizer *optimizer = choices[each].optimizer;
    isUsed |= optimizer == flags.optimizer;
    if (optimizer->direction == nn::Direction::muon &&
        nn::savedShapeOf(each).size() < 2)
      return emitError(each.getLoc())
             << "muon is for matrices, and '" << each.getSymName()
             << "' is none; give it another optimizer with --group "
                "'PATTERN:optimizer=adamw'";
  }
  if (!isUsed)
    (emitRemark(module.getLoc())
     << "no hidden layer has a matrix to train, so --optimizer "
     << flags.optimizer->name << " leaves all to " << flags.optimizer->partner)
            .attachNote()
        << "--group 'PATTERN:optimizer=" << flags.optimizer->name
        << "' chooses matrices";
  return choices;
}

} // namespace partita
