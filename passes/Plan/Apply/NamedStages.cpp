//===- NamedStages.cpp - Stages that a plan or a rule names ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Apply/NamedStages.h"
#include "dialects/Dist/Interfaces/Refusal.h"
#include "dialects/NN/IR/NamePatterns.h"
#include "passes/Recompute/Blocks.h"
#include <set>

using namespace mlir;

namespace partita::stages {

static InFlightDiagnostic refuseNames(const StepLayers &layers) {
  return dist::emitRefusal(UnknownLoc::get(layers.getStep().getContext()));
}

bool namesEveryStage(const dist::PipelineChoice &choice) {
  std::set<int64_t> named = {0};
  for (const dist::StageRule &rule : choice.rules)
    named.insert(rule.stage);
  return int64_t(named.size()) >= choice.numStages();
}

static FailureOr<std::vector<int64_t>>
stagesByFirstLayers(const StepLayers &layers, ArrayRef<std::string> first) {
  std::vector<std::string> names(layers.size());
  for (int layer = 0; layer < layers.size(); ++layer)
    names[layer] = layers.nameOf(layer);
  std::vector<int64_t> stages(layers.size(), 0);
  int64_t previous = 0;
  for (auto [index, name] : llvm::enumerate(first)) {
    int64_t layer = layers.find(name);
    if (layer < 0)
      return refuseNames(layers)
             << "\"first_layers\" of the plan: no stage can begin at '" << name
             << "'; " << nn::nearNames("layers", name, names);
    if (layer <= previous)
      return refuseNames(layers) << "\"first_layers\" of the plan: '" << name
                                 << "' must come after '" << names[previous]
                                 << "', where the stage before it begins";
    std::fill(stages.begin() + layer, stages.end(), int64_t(index) + 1);
    previous = layer;
  }
  return stages;
}

/// Returns the last rule that matches each layer, or null.
static FailureOr<std::vector<const dist::StageRule *>>
rulesOfLayers(const StepLayers &layers, ArrayRef<dist::StageRule> rules) {
  std::vector<const dist::StageRule *> found(layers.size());
  if (rules.empty())
    return found;
  recompute::ForwardPass forward(layers.getStep());
  recompute::NamedBlocks named(forward);
  auto distinct = nn::lastOfEqualRules(
      llvm::to_vector(llvm::make_pointer_range(rules)),
      [](const dist::StageRule *rule) { return StringRef(rule->pattern); });
  for (const dist::StageRule &rule : llvm::make_pointee_range(distinct)) {
    std::vector<recompute::LayerBlock> blocks = named.find(rule.pattern);
    bool isKnown = !blocks.empty();
    for (const recompute::LayerBlock &block : blocks)
      for (Operation *op : block.layers)
        if (int layer = layers.layerOf(op);
            layer >= 0 && layers.headOf(layer) == op)
          found[layer] = &rule;
    if (int layer = isKnown ? -1 : layers.find(rule.pattern); layer >= 0) {
      found[layer] = &rule;
      isKnown = true;
    }
    if (!isKnown)
      return nn::noteRemovedNodes(refuseNames(layers))
             << "--stage '" << rule.str()
             << "': " << recompute::describeNoMatch(forward, rule.pattern);
  }
  return found;
}

/// Returns, for each layer, those whose results it reads. Casts and reshapes
/// between them are looked through, since they follow any order of layers.
static std::vector<SmallVector<int, 2>>
inputsOfLayers(const StepLayers &layers) {
  std::vector<SmallVector<int, 2>> inputs(layers.size());
  for (int layer = 0; layer < layers.size(); ++layer) {
    SmallVector<Value> pending(layers.headOf(layer)->getOperands());
    while (!pending.empty()) {
      Operation *producer = pending.pop_back_val().getDefiningOp();
      int from = layers.layerOf(producer);
      if (from >= 0 && layers.headOf(from) == producer)
        inputs[layer].push_back(from);
      else if (from >= 0)
        llvm::append_range(pending, producer->getOperands());
    }
  }
  return inputs;
}

FailureOr<std::vector<int64_t>>
stagesOfLayers(const StepLayers &layers, const dist::PipelineChoice &choice) {
  FailureOr<std::vector<int64_t>> stages =
      stagesByFirstLayers(layers, choice.firstLayers);
  auto rules = rulesOfLayers(layers, choice.rules);
  if (failed(stages) || failed(rules))
    return failure();
  auto ruleOf = [&](int layer) { return (*rules)[layer]; };
  std::vector<SmallVector<int, 2>> inputs = inputsOfLayers(layers);

  // By layer, the named layer of the least stage that depends on it, or -1.
  std::vector<int> limits(layers.size(), -1);
  for (int layer = layers.size() - 1; layer >= 0; --layer) {
    int &limit = limits[layer];
    if (ruleOf(layer) && limit >= 0 &&
        ruleOf(limit)->stage < ruleOf(layer)->stage)
      return refuseNames(layers)
             << "--stage '" << ruleOf(limit)->str() << "' puts '"
             << layers.nameOf(limit) << "' into an earlier stage than '"
             << layers.nameOf(layer) << "' (--stage '" << ruleOf(layer)->str()
             << "'), whose result it needs; number the stages from the inputs "
                "to the loss";
    if (ruleOf(layer))
      limit = layer;
    for (int input : inputs[layer])
      if (limit >= 0 && (limits[input] < 0 ||
                         ruleOf(limit)->stage < ruleOf(limits[input])->stage))
        limits[input] = limit;
  }
  for (int layer = 0; layer < layers.size(); ++layer) {
    int64_t &stage = (*stages)[layer];
    if (ruleOf(layer))
      stage = ruleOf(layer)->stage;
    else if (choice.firstLayers.empty() && layer > 0)
      stage = (*stages)[layer - 1];
    for (int input : inputs[layer])
      stage = std::max(stage, (*stages)[input]);
    if (limits[layer] >= 0)
      stage = std::min(stage, ruleOf(limits[layer])->stage);
  }
  for (int64_t stage = 0; stage < choice.numStages(); ++stage)
    if (!llvm::is_contained(*stages, stage))
      return refuseNames(layers)
             << "--stage: the rules leave no layer to stage " << stage
             << "; name one for it, or lower --pipeline. Stages are numbered "
                "from 0, and what precedes the first parameter is no layer";
  return stages;
}

} // namespace partita::stages
