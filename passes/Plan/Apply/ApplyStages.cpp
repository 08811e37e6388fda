//===- ApplyStages.cpp - Gives operations their stages --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Apply/ApplyStages.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/Interfaces/Refusal.h"
#include "passes/Plan/Apply/Copies.h"
#include "passes/Plan/Apply/MicroBatches.h"
#include "passes/Plan/Apply/NamedStages.h"

using namespace mlir;

namespace partita::stages {

static InFlightDiagnostic refuseStages(func::FuncOp step) {
  return dist::emitRefusal(UnknownLoc::get(step.getContext()));
}

/// A table has a size for each shard, so it holds for one width only.
static LogicalResult checkWidths(ModuleOp module, func::FuncOp step) {
  if (!dist::fullGridOf(module).isRagged())
    return success();
  StringAttr first = dist::gridOf(module).getAxes().front();
  for (Operation &op : step.front())
    if (auto split = op.getAttrOfType<dist::SplitAttr>(dist::kSplitAttr))
      for (auto [axes, table] : llvm::zip(split.getAxes(), split.getRanges()))
        if (!table.empty() && llvm::is_contained(axes, first))
          return dist::emitRefusal(op.getLoc())
                 << "shards of given sizes over axis '" << first.getValue()
                 << "' need pipeline ranks of equal width; leave out the "
                    "sizes, or --pipeline-widths";
  return success();
}

static LogicalResult checkMicroBatches(func::FuncOp step) {
  constexpr int64_t kMost = dist::PipelineAttr::kMostMicroBatches;
  int64_t count = countMicroBatches(step);
  if (count <= kMost)
    return success();
  return refuseStages(step)
         << "--micro-batch: a step would have " << count
         << " micro-batches, expected at most " << kMost
         << " in a pipeline; give at least --micro-batch "
         << llvm::divideCeilSigned(nn::batchOf(step).value_or(1),
                                   kMost * batchShardsOf(step))
         << ", or a smaller --batch";
}

/// Notes what gives these stages again, for plan files.
static void recordStages(ModuleOp module, const dist::PipelineChoice &choice,
                         const StepLayers &layers, ArrayRef<int64_t> stages) {
  std::vector<std::string> first = choice.firstLayers, texts;
  if (llvm::is_sorted(stages)) {
    first.clear();
    for (int layer = 1; layer < layers.size(); ++layer)
      if (stages[layer] != stages[layer - 1])
        first.push_back(layers.nameOf(layer));
  } else {
    llvm::transform(choice.rules, std::back_inserter(texts),
                    std::mem_fn(&dist::StageRule::str));
  }
  for (auto [key, list] : {std::pair(kFirstLayersAttr, &first),
                           std::pair(kStageRulesAttr, &texts)}) {
    module->removeAttr(key);
    if (!list->empty())
      module->setAttr(key, Builder(module).getStrArrayAttr(
                               llvm::to_vector_of<StringRef>(*list)));
  }
}

FailureOr<dist::PipelineChoice>
pipelineToApply(ModuleOp planned, const dist::PipelineChoice &given) {
  auto step = planned.lookupSymbol<func::FuncOp>("step");
  if (!step || !dist::gridOf(planned) || dist::isCutIntoStages(planned))
    return planned.emitError("needs a planned @step to assign stages to");
  if (failed(nn::verifyFunctions(planned)))
    return failure();
  auto choice = dist::PipelineChoice::of(planned);
  if (!given.firstLayers.empty() || !given.rules.empty()) {
    choice.firstLayers = given.firstLayers;
    choice.rules = given.rules;
  }
  dist::PipelineChoice counted = choice;
  counted.widths.clear();
  if (llvm::Error error = counted.arrange(0, {}).takeError())
    return refuseStages(step) << toString(std::move(error));
  if (failed(checkWidths(planned, step)))
    return failure();
  return choice;
}

LogicalResult applyStages(ModuleOp module, const dist::PlanSettings &decided) {
  if (!dist::PipelineAttr::of(module))
    return success();
  std::optional<dist::PipelineChoice> choice =
      pipelineToApply(module, decided.pipeline);
  if (!choice)
    return failure();
  auto step = module.lookupSymbol<func::FuncOp>("step");
  if (module->removeAttr(kOpenMicroBatchAttr) && !decided.microBatch.empty())
    module->setAttr(
        dist::kMicroBatchAttr,
        DenseI64ArrayAttr::get(module.getContext(), decided.microBatch));
  if (failed(checkMicroBatches(step)))
    return failure();
  StepLayers layers(step);
  FailureOr<std::vector<int64_t>> stages = stagesOfLayers(layers, *choice);
  if (failed(stages))
    return failure();
  recordStages(module, *choice, layers, *stages);
  // Rules may put independent branches in another order than the model has.
  if (!llvm::is_sorted(*stages)) {
    auto order = llvm::to_vector(llvm::seq(layers.size()));
    llvm::stable_sort(
        order, [&](int a, int b) { return (*stages)[a] < (*stages)[b]; });
    layers.reorder(order);
    llvm::sort(*stages);
  }
  for (int layer = 1; layer < layers.size(); ++layer)
    if (nn::VariableOp state = layers.stateAcross(layer);
        state && (*stages)[layer - 1] != (*stages)[layer])
      return refuseStages(step)
             << "stages " << (*stages)[layer - 1] << " and " << (*stages)[layer]
             << " both use '" << state.getSymName()
             << "', which each step changes; put all calls of its "
                "module into one stage";
  for (auto function : module.getOps<func::FuncOp>())
    if (function != step)
      for (auto [op, layer] : layers.match(function))
        dist::setStage(op, (*stages)[layer]);
  for (Operation &op : step.front())
    if (int layer = layers.layerOf(&op); layer >= 0)
      dist::setStage(&op, (*stages)[layer]);
  localizeCopies(layers);
  return success();
}

namespace {
class ApplyStagesPass
    : public PassWrapper<ApplyStagesPass, OperationPass<ModuleOp>> {
public:
  MLIR_DEFINE_EXPLICIT_INTERNAL_INLINE_TYPE_ID(ApplyStagesPass)

  explicit ApplyStagesPass(dist::PlanSettings decided)
      : decided(std::move(decided)) {}

  void runOnOperation() override {
    if (failed(applyStages(getOperation(), decided)))
      signalPassFailure();
  }

private:
  dist::PlanSettings decided;
};
} // namespace

std::unique_ptr<Pass> createApplyStages(dist::PlanSettings decided) {
  return std::make_unique<ApplyStagesPass>(std::move(decided));
}

} // namespace partita::stages
