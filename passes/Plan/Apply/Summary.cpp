//===- Summary.cpp - The stages of a plan in words ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/Interfaces/PipelineChoice.h"
#include "dialects/SPMD/IR/LayerNames.h"
#include "passes/Plan/Apply/MicroBatches.h"
#include "passes/Plan/Apply/Passes.h"
#include "passes/Plan/Apply/StepLayers.h"
#include "passes/Plan/Request/Choices.h"
#include "llvm/Support/FormatVariadic.h"
#include <set>

using namespace mlir;

namespace partita {

std::vector<std::string> describeStages(ModuleOp module) {
  auto pipeline = dist::PipelineAttr::of(module);
  auto step = module.lookupSymbol<func::FuncOp>("step");
  if (!pipeline || !step || dist::isCutIntoStages(module))
    return {};
  auto counted = [](int64_t count, StringRef one, StringRef many) {
    return std::to_string(count) + " " + (count == 1 ? one : many).str();
  };
  dist::GridAttr grid = dist::fullGridOf(module);
  std::vector<std::string> lines = {llvm::formatv(
      "{0} stages on {1} ranks, schedule {2}{3}, {4} of {5}",
      pipeline.getNumStages(), grid.getNumRanks(),
      spellingOf(pipeline.getOrder()),
      pipeline.getWarmup() > 1
          ? " with warm-up " + std::to_string(pipeline.getWarmup())
          : "",
      counted(stages::countMicroBatches(step), "micro-batch", "micro-batches"),
      counted(stages::microBatchSamplesOf(step), "sample", "samples"))};

  struct Content {
    int first = -1, last = -1;
    std::set<Operation *> parameters;
    int64_t elements = 0;
  };
  std::vector<Content> contents(pipeline.getNumStages());
  stages::StepLayers layers(step);
  for (int layer = 0; layer < layers.size(); ++layer) {
    Operation *head = layers.headOf(layer);
    auto stage = size_t(dist::stageOf(head).value_or(-1));
    if (stage >= contents.size())
      continue;
    Content &content = contents[stage];
    content.first = content.first < 0 ? layer : content.first;
    content.last = layer;
    for (nn::VariableOp variable : layers.getSources().variablesOf(head))
      if (stages::isParameter(variable) &&
          content.parameters.insert(variable).second)
        content.elements += variable.getTensorType().getNumElements();
  }
  for (auto [stage, content] : llvm::enumerate(contents)) {
    if (content.first < 0)
      continue;
    int64_t pipeRank = pipeline.getPlacement()[stage];
    int64_t first = grid.getFirstRank(pipeRank),
            last = grid.getFirstRank(pipeRank + 1) - 1;
    std::string end = spmd::locationName(layers.headOf(content.last)->getLoc());
    lines.push_back(llvm::formatv(
        "stage {0} on {1}: '{2}'{3}, {4} with {5}", stage,
        first == last ? "rank " + std::to_string(first)
                      : llvm::formatv("ranks {0}-{1}", first, last).str(),
        layers.nameOf(content.first),
        end.empty() || end == layers.nameOf(content.first)
            ? ""
            : " to '" + end + "'",
        counted(int64_t(content.parameters.size()), "parameter", "parameters"),
        counted(content.elements, "element", "elements")));
  }
  return lines;
}

} // namespace partita
