//===- PrepareAccumulation.cpp - Free the samples from sums over the batch ===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Runs before planning, so that the plan sees the gradients that will be
// communicated, and a model that cannot accumulate is refused before a search.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "dialects/NN/IR/StepScalars.h"
#include "dialects/Partita/HiddenDiagnostics.h"
#include "dialects/Partita/LayerName.h"
#include "passes/Partition/Passes.h"
#include "passes/Partition/SampleFlow.h"
#include "passes/Partition/WholeBatch.h"
#include "passes/Train/CustomGradients.h"
#include "runtime/text/EvalSums.h"

using namespace mlir;
using namespace partita;

namespace partita {
#define GEN_PASS_DEF_PREPAREACCUMULATION
#include "passes/Partition/Passes.h.inc"
} // namespace partita

namespace {

/// Whether `value` depends on the inputs and on no parameter.
bool isOfDataAlone(Value value) {
  SymbolTableCollection symbols;
  llvm::SetVector<Value> sources;
  sources.insert(value);
  for (size_t i = 0; i < sources.size(); ++i) {
    Operation *op = sources[i].getDefiningOp();
    if (auto read = dyn_cast_or_null<nn::ReadOp>(op))
      if (symbols
              .lookupNearestSymbolFrom<nn::VariableOp>(op,
                                                       read.getVariableAttr())
              .getRole() == nn::Role::parameter)
        return false;
    if (op)
      sources.insert(op->operand_begin(), op->operand_end());
  }
  return llvm::any_of(sources, llvm::IsaPred<BlockArgument>);
}

/// Returns the operations of `step` that only the log needs.
DenseSet<Operation *> findOperationsOfLog(func::FuncOp step) {
  DenseSet<Operation *> found;
  auto isFound = [&](Operation *user) { return found.contains(user); };
  for (Operation &op : llvm::reverse(step.front()))
    if (nn::logsScalar(&op) ||
        (!op.use_empty() && llvm::all_of(op.getUsers(), isFound)))
      found.insert(&op);
  return found;
}

/// A model's own loss may divide by a count of labels, which is known after the
/// last micro-step only. Gradients are linear in that factor: divide them then.
void deferDivisor(func::FuncOp step) {
  Operation *exit = step.front().getTerminator();
  Operation *op =
      exit->getNumOperands() ? exit->getOperand(0).getDefiningOp() : nullptr;
  while (isa_and_nonnull<nn::ReshapeOp, nn::ReduceOp>(op))
    op = op->getOperand(0).getDefiningOp();
  auto mean = dyn_cast_or_null<nn::DivOp>(op);
  if (!mean || nn::tensorType(mean).getNumElements() != 1 ||
      !isOfDataAlone(mean.getB()))
    return;
  Value count = mean.getB();
  const DenseSet<Operation *> ofLog = findOperationsOfLog(step);
  auto isBackward = [&](OpOperand &use) {
    return use.getOwner() != op && !ofLog.contains(use.getOwner());
  };
  // Neither a count with other uses, nor one that has been deferred.
  if (llvm::any_of(count.getUses(), [&](OpOperand &use) {
        Operation *user = use.getOwner();
        return isBackward(use) &&
               (nn::isForward(user) || isa<nn::ReshapeOp>(user));
      }))
    return;
  nn::PassBuilder builder(op);
  RankedTensorType type = nn::tensorType(count);
  count.replaceUsesWithIf(
      builder.create<nn::ConstantOp>(
          op->getLoc(), cast<ElementsAttr>(builder.getOneAttr(type))),
      isBackward);
  count = builder.create<nn::ReshapeOp>(op->getLoc(),
                                        type.clone(ArrayRef<int64_t>()), count);
  auto updates = llvm::make_filter_range(
      step.front(), [](Operation &each) { return nn::isUpdate(&each); });
  builder.pass = nn::Pass::backward;
  for (Operation &update : updates) {
    builder.setInsertionPoint(&*updates.begin());
    Value gradient = update.getOperand(0);
    update.setOperand(
        0, builder.create<nn::DivOp>(gradient.getLoc(), gradient, count));
  }
}

/// Keeps only the results of `function` that `keeps` takes, by their names.
void keepResults(func::FuncOp function, function_ref<bool(StringRef)> keeps) {
  llvm::BitVector erased(function.getNumResults());
  for (unsigned i = 0; i < erased.size(); ++i)
    if (auto name = function.getResultAttrOfType<StringAttr>(i, nn::kNameAttr))
      erased[i] = !keeps(name);
  function.front().getTerminator()->eraseOperands(erased);
  function.eraseResults(erased);
  nn::eraseDeadOperations(function);
}

llvm::SetVector<StringRef> layersIn(ModuleOp module) {
  llvm::SetVector<StringRef> layers;
  for (auto function : module.getOps<func::FuncOp>())
    for (Operation &op : function.front())
      layers.insert(LayerName::of(op.getLoc()).name);
  return layers;
}

/// A metric that needs the whole batch at once is no reason to refuse the
/// micro-batches that a user asks for. The compiler adds none to such a model.
void dropMetricsOfWholeBatch(func::FuncOp eval, int64_t batch) {
  SmallVector<StringRef> metrics;
  for (unsigned i = 0; i < eval.getNumResults(); ++i)
    if (auto name = eval.getResultAttrOfType<StringAttr>(i, nn::kNameAttr))
      if (StringRef metric = name; metric.consume_front(sums::kMetric))
        metrics.push_back(metric);
  for (StringRef metric : metrics) {
    auto isItsTerm = [&](StringRef name) {
      return (name.consume_front(sums::kMetric) ||
              name.consume_front(sums::kDivisor)) &&
             name == metric;
    };
    OwningOpRef<func::FuncOp> alone = eval.clone();
    keepResults(*alone, isItsTerm);
    if (const HideDiagnostics hidden(eval.getContext());
        succeeded(SampleFlow::compute(*alone, batch, /*layouts=*/nullptr)))
      continue;
    InFlightDiagnostic remark =
        emitRemark(eval.getLoc())
        << "output '" << metric
        << "' is left out of the evaluation: it works across the samples of "
           "the batch, which micro-batches divide";
    remark.attachNote() << "to keep it, leave out --micro-batch, or return a "
                           "sum or a mean over the samples";
    keepResults(eval, std::not_fn(isItsTerm));
  }
}

/// Nor is a scalar that the step computes for the log.
void dropScalarsOfWholeBatch(func::FuncOp step, int64_t batch) {
  SmallVector<StringRef> dropped;
  for (auto assign : step.getOps<nn::AssignOp>()) {
    const HideDiagnostics hidden(step.getContext());
    if (nn::logsScalar(assign) && failed(SampleFlow::check(assign, batch)))
      dropped.push_back(assign.getVariable());
  }
  for (StringRef variable : dropped)
    nn::dropScalar(step->getParentOfType<ModuleOp>(), variable,
                   "which micro-batches divide");
}

struct PrepareAccumulationPass
    : partita::impl::PrepareAccumulationBase<PrepareAccumulationPass> {
  using PrepareAccumulationBase::PrepareAccumulationBase;

  void runOnOperation() override {
    ModuleOp module = getOperation();
    auto sizes =
        module->getAttrOfType<DenseI64ArrayAttr>(dist::kMicroBatchAttr);
    auto step = module.lookupSymbol<func::FuncOp>("step");
    if (!sizes || !step)
      return markAllAnalysesPreserved();
    if (failed(nn::verifyFunctions(module)))
      return signalPassFailure();
    if (nn::compilesToFunction(module)) {
      emitError(module.getLoc())
          << "--micro-batch cannot be combined with --function, which has no "
             "training loop; compile it for a smaller --batch and call it "
             "several times";
      return signalPassFailure();
    }
    int64_t batch = nn::batchOf(step).value_or(0);
    if (batch < 1 || batch > dist::MicroStepsAttr::kMostSamples) {
      emitError(module.getLoc())
          << "--micro-batch needs inputs with a batch dimension of at most "
          << dist::MicroStepsAttr::kMostSamples
          << " samples; choose it by --batch";
      return signalPassFailure();
    }
    if (*llvm::min_element(sizes.asArrayRef()) >= batch)
      return;
    if (countsAhead)
      countInWholeBatch(step);
    auto settings = module->getAttrOfType<DictionaryAttr>(kSettingsAttr);
    if (!settings || !settings.contains(kCustomGradientsSetting))
      deferDivisor(step);
    if (!countsAhead)
      countInWholeBatch(step);
    // Frozen batch norm ignores its two sums; any vector can stand in for them.
    for (auto grad : step.getOps<nn::NormalizeGradOp>())
      if (grad.getScale().isZero())
        for (OpOperand &sum : grad->getOpOperands().take_back(2))
          sum.set(grad.getGamma());
    llvm::SetVector<StringRef> dropped = layersIn(module);
    dropScalarsOfWholeBatch(step, batch);
    if (auto eval = module.lookupSymbol<func::FuncOp>("eval"))
      dropMetricsOfWholeBatch(eval, batch);
    for (auto function : module.getOps<func::FuncOp>()) {
      nn::eraseDeadOperations(function);
      if (failed(SampleFlow::compute(function, batch, /*layouts=*/nullptr)))
        return signalPassFailure();
    }
    dropped.set_subtract(layersIn(module));
    if (!dropped.empty())
      module->setAttr(kDroppedLayersAttr,
                      Builder(module).getStrArrayAttr(dropped.getArrayRef()));
  }
};

} // namespace
