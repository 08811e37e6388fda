//===- AssignStages.cpp - Gives every layer its stage ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/Interfaces/Refusal.h"
#include "passes/Analysis/Calibration/MachineFile.h"
#include "passes/Plan/Apply/Copies.h"
#include "passes/Plan/Apply/NamedStages.h"
#include "passes/Plan/Apply/Passes.h"
#include "passes/Plan/Cost/Defaults.h"

using namespace mlir;

namespace partita {
#define GEN_PASS_DEF_ASSIGNSTAGES
#include "passes/Plan/Apply/Passes.h.inc"
} // namespace partita

namespace partita::stages {
namespace {

struct AssignStagesPass : impl::AssignStagesBase<AssignStagesPass> {
  using AssignStagesBase::AssignStagesBase;

  void runOnOperation() override {
    ModuleOp module = getOperation();
    if (!dist::PipelineAttr::of(module))
      return markAllAnalysesPreserved();
    step = module.lookupSymbol<func::FuncOp>("step");
    if (!step || !dist::gridOf(module) || dist::isCutIntoStages(module)) {
      module.emitError("needs a planned @step to assign stages to");
      return signalPassFailure();
    }
    if (failed(nn::verifyFunctions(module)) || failed(assign(module)))
      signalPassFailure();
  }

private:
  InFlightDiagnostic refuse() {
    return dist::emitRefusal(UnknownLoc::get(&getContext()));
  }

  LogicalResult assign(ModuleOp module) {
    choice = dist::PipelineChoice::of(module);
    if (failed(readOptions()) || failed(checkWidths(module)) ||
        failed(chooseDefaults(module)) || failed(checkMicroBatches()))
      return failure();
    StepLayers layers(step);
    FailureOr<std::vector<int64_t>> stages = stagesOfLayers(layers, choice);
    if (failed(stages))
      return failure();
    record(module, layers, *stages);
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
        return refuse() << "stages " << (*stages)[layer - 1] << " and "
                        << (*stages)[layer] << " both use '"
                        << state.getSymName()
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

  LogicalResult readOptions() {
    if (!firstLayers.empty() || !rules.empty()) {
      choice.firstLayers = *firstLayers;
      choice.rules.clear();
    }
    for (const std::string &rule : rules)
      if (std::string expected = choice.addRule(rule); !expected.empty())
        return refuse() << "--stage: found '" << rule << "', expected "
                        << expected;
    dist::PipelineChoice counted = choice;
    counted.widths.clear();
    if (llvm::Error error = counted.arrange(0, {}).takeError())
      return refuse() << toString(std::move(error));
    return success();
  }

  /// A table has a size for each shard, so it holds for one width only.
  LogicalResult checkWidths(ModuleOp module) {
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

  /// Chooses the size of a micro-batch and the cuts, as far as they are open.
  LogicalResult chooseDefaults(ModuleOp module) {
    auto useSize = [&](int64_t size) {
      module->setAttr(dist::kMicroBatchAttr,
                      DenseI64ArrayAttr::get(&getContext(), size));
    };
    std::vector<int64_t> sizes;
    if (module->removeAttr(kOpenMicroBatchAttr)) {
      sizes = defaultMicroBatches(step);
      useSize(sizes.front());
    }
    bool needsCuts = choice.firstLayers.empty() && !namesEveryStage(choice);
    bool hasMachine = module->hasAttr(dist::kMachineAttr);
    if (!needsCuts && (!hasMachine || sizes.size() < 2))
      return success();

    // More layers than this would not balance the stages noticeably better.
    auto stages = int(choice.stages);
    LayerChain chain(step, stages, std::max(256, 2 * stages));
    if (int(chain.layers.size()) < stages)
      return refuseTooFewLayers(chain);
    std::optional<cost::Machine> machine;
    if (llvm::Error error = cost::machineOf(module).moveInto(machine))
      return module.emitError(toString(std::move(error)));
    if (!machine) {
      choice.firstLayers = chain.namesOf(cutWithoutMachine(step, chain));
      return success();
    }
    Cuts cuts = findCuts(chain, cutProblemOf(step, chain, *machine));
    for (size_t i = 1; i < sizes.size() && !cuts.fits(); ++i) {
      useSize(sizes[i]);
      cuts = findCuts(chain, cutProblemOf(step, chain, *machine));
    }
    if (needsCuts)
      choice.firstLayers = chain.namesOf(cuts.firstLayers);
    return success();
  }

  LogicalResult refuseTooFewLayers(const LayerChain &chain) {
    InFlightDiagnostic error =
        refuse() << "--pipeline: found " << choice.stages
                 << " stages, but the model can be cut into at most "
                 << std::max<size_t>(chain.layers.size(), 1);
    const StepLayers &layers = chain.getStepLayers();
    for (int layer = 1; layer < layers.size(); ++layer)
      if (nn::VariableOp state = layers.stateAcross(layer)) {
        error << ", since the layers that use '" << state.getSymName()
              << "' stay together";
        break;
      }
    return error << "; take fewer stages, and --ranks beyond them train data "
                    "parallel";
  }

  LogicalResult checkMicroBatches() {
    constexpr int64_t kMost = dist::PipelineAttr::kMostMicroBatches;
    int64_t count = countMicroBatches(step);
    if (count <= kMost)
      return success();
    return refuse() << "--micro-batch: a step would have " << count
                    << " micro-batches, expected at most " << kMost
                    << " in a pipeline; give at least --micro-batch "
                    << llvm::divideCeilSigned(nn::batchOf(step).value_or(1),
                                              kMost * batchShardsOf(step))
                    << ", or a smaller --batch";
  }

  /// Notes what gives these stages again, for plan files.
  void record(ModuleOp module, const StepLayers &layers,
              ArrayRef<int64_t> stages) {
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

  func::FuncOp step;
  dist::PipelineChoice choice;
};

} // namespace
} // namespace partita::stages
