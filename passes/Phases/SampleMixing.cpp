//===- SampleMixing.cpp - Whether samples affect each other ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Follows the batch dimension from the inputs through the iteration space of
// each operation. A value is `separate` while each of its rows depends on one
// sample only. It is `mixed` once a sum or the like has run along the batch,
// and `untraced` where the batch dimension was lost in some other way.
//
//   %h = nn.matmul %x, %w          // separate
//   %m = nn.reduce sum %h, axis 0  // mixed
//   %y = nn.sub %h, %m             // mixed, although it has a row per sample
//
// Training may fill up a batch only if everything is proven separate.
// Evaluation is denied that only if something is known to be mixed.
//
//===----------------------------------------------------------------------===//

#include "passes/Phases/SampleMixing.h"
#include "dialects/NN/IR/Factors.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "dialects/NN/IR/Signature.h"
#include "dialects/Partita/Losses.h"
#include "dialects/Partita/PartitaDialect.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Train/CustomGradients.h"
#include "runtime/io/ShortBatches.h"

using namespace mlir;

namespace partita {

namespace {

/// How a value depends on the samples. An operation passes on the greatest.
enum class SampleUse { none, separate, untraced, mixed };

class SampleUses {
public:
  explicit SampleUses(func::FuncOp function) {
    for (const BlockArgument input : function.getArguments())
      if (const std::optional<int> dim = nn::batchDimOf(input))
        setRows(input, {*dim, 1, nn::shapeOf(input)[*dim], 1});
    // The gradients of separate values are separate too.
    for (Operation &op : function.front())
      if (nn::passOf(&op) != nn::Pass::backward)
        visit(op);
  }

  SampleUse of(Value value) const { return uses.lookup(value); }

private:
  void setRows(Value value, nn::Factor factor) {
    uses[value] = SampleUse::separate;
    rows[value] = factor;
  }

  void visit(Operation &op) {
    SampleUse use = SampleUse::none;
    for (const Value operand : op.getOperands())
      use = std::max(use, of(operand));
    if (use == SampleUse::separate)
      use = follow(op);
    if (use == SampleUse::untraced && isa<nn::ReduceOp>(op) &&
        nn::tensorType(op.getResult(0)).getNumElements() == 1)
      use = SampleUse::mixed;
    if (use > SampleUse::separate)
      for (const Value result : op.getResults())
        uses[result] = use;
  }

  /// Finds the rows of the results, if the operands leave them separate.
  SampleUse follow(Operation &op) {
    if (auto reshape = dyn_cast<nn::ReshapeOp>(op)) {
      const std::optional<nn::Factor> factor = nn::reshapeFactor(
          nn::shapeOf(reshape.getX()), nn::shapeOf(reshape.getY()),
          rows.lookup(reshape.getX()));
      if (factor)
        setRows(reshape.getY(), *factor);
      return factor ? SampleUse::separate : SampleUse::untraced;
    }
    auto partitionable = dyn_cast<nn::PartitionableOp>(op);
    if (!partitionable)
      return SampleUse::untraced;
    // Other operations, such as a look-up in the rows of all samples, may still
    // keep them apart.
    const SampleUse across =
        isa<nn::ReduceOp, nn::VarianceOp, nn::MatmulOp, nn::SoftmaxOp,
            nn::LogSoftmaxOp, nn::CrossEntropyOp>(op)
            ? SampleUse::mixed
            : SampleUse::untraced;
    const nn::IterationSpace space = partitionable.getIterationSpace();
    std::optional<nn::Factor> loop;
    for (auto [operand, map] : llvm::zip(op.getOperands(), space.operands)) {
      if (of(operand) == SampleUse::none)
        continue;
      nn::Factor factor = rows.lookup(operand);
      if (!isDirect(map[factor.dim]))
        return SampleUse::untraced;
      factor.dim = map[factor.dim].dim;
      if (space.dims[factor.dim].kind != nn::DimKind::parallel ||
          (loop && loop->dim != factor.dim))
        return across;
      if (loop && loop->inner != factor.inner)
        return SampleUse::untraced;
      loop = factor;
    }
    if (!loop || space.results.size() != op.getNumResults())
      return SampleUse::untraced;
    for (auto [result, map] : llvm::zip(op.getResults(), space.results)) {
      uses[result] = SampleUse::untraced;
      for (auto [dim, each] : llvm::enumerate(map))
        if (isDirect(each) && each.dim == loop->dim)
          setRows(result, {int(dim), loop->outer, loop->size, loop->inner});
    }
    return SampleUse::separate;
  }

  static bool isDirect(const nn::DimMap &map) {
    return map.dim >= 0 && map.kind == nn::DimMap::direct && map.block == 1;
  }

  DenseMap<Value, SampleUse> uses;
  /// This tells where a separate value has its samples.
  DenseMap<Value, nn::Factor> rows;
};

} // namespace

/// True if the samples meet only in the mean of a built-in cross-entropy, which
/// the runtime corrects for the labels that are ignored.
static bool ignoresRows(ModuleOp module, func::FuncOp step) {
  auto loss = module->getAttrOfType<StringAttr>(kLossAttr);
  auto settings = module->getAttrOfType<DictionaryAttr>(kSettingsAttr);
  if (!loss || !isCrossEntropy(loss.getValue()) || step.getNumResults() != 1 ||
      (settings && settings.contains(kCustomGradientsSetting)))
    return false;
  const SampleUses uses(step);
  auto mean = nn::resultsOf(step).front().getDefiningOp<nn::ReduceOp>();
  return mean && uses.of(mean.getX()) == SampleUse::separate &&
         llvm::all_of(step.getOps<nn::AssignOp>(), [&](nn::AssignOp assign) {
           return uses.of(assign.getValue()) == SampleUse::none;
         });
}

static bool mixesSamples(func::FuncOp function) {
  if (!function || function.isExternal())
    return false;
  const SampleUses uses(function);
  return llvm::any_of(nn::resultsOf(function), [&](Value result) {
    return uses.of(result) == SampleUse::mixed;
  });
}

void noteSampleMixing(ModuleOp module) {
  auto step = module.lookupSymbol<func::FuncOp>("step");
  // No batch of one sample is short.
  if (!step || step.isExternal() || nn::batchOf(step).value_or(1) < 2)
    return;
  if (ignoresRows(module, step))
    nn::addSetting(module, kIgnoresRowsSetting, "yes");
  if (mixesSamples(module.lookupSymbol<func::FuncOp>("eval")))
    nn::addSetting(module, kMixedEvaluationSetting, "yes");
  if (mixesSamples(module.lookupSymbol<func::FuncOp>("predict")))
    nn::addSetting(module, kMixedPredictionSetting, "yes");
}

} // namespace partita
