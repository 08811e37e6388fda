//===- PlanLayers.cpp - the layers of a plan, for its report --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Plans/PlanLayers.h"
#include "dialects/NN/IR/Experts.h"
#include "runtime/text/Quantity.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include <map>

using llvm::ArrayRef;
using llvm::formatv;
using llvm::StringRef;
using partita::planner::LayerEstimate;
using partita::planner::StepGraph;

namespace partita::sweep {

std::string syncInProgram(const planner::Candidate &plan,
                          const std::string &sync, bool isGiven) {
  const planner::Setup &setup = plan.setup;
  if (plan.grid->shape().numRanks() == 1)
    return "";
  auto method = dist::symbolizeSyncMethod(sync);
  if (!method)
    return sync;
  if (setup.gossip)
    return setup.gossip->method->name.str();
  if (isGiven)
    return sync;
  return stringifySyncMethod(
             setup.servers > 0
                 ? dist::SyncMethod::parameter_server
                 : planner::methodUnder(*method, setup.zeroStage(),
                                        !setup.microBatch.empty()))
      .str();
}

std::vector<LayerEstimate> layersOf(const planner::Candidate &plan) {
  const planner::GridShape &grid = plan.grid->shape();
  std::vector<LayerEstimate> layers = plan.estimate.layers;
  for (LayerEstimate &layer : layers) {
    for (auto [role, size] : llvm::zip(layer.roles, grid.sizes))
      if (size == 1)
        role = "-";
    if (grid.numRanks() == 1) {
      layer.split.clear();
      layer.other.clear();
    }
    layer.sync = syncInProgram(plan, layer.sync, layer.isSyncGiven);
  }
  return layers;
}

std::vector<LayerEstimate> decisionsOf(const planner::Candidate &plan,
                                       const StepByLayers &step) {
  llvm::StringMap<LayerEstimate> estimates;
  for (const LayerEstimate &layer : layersOf(plan))
    estimates[layer.layer] = layer;
  std::vector<LayerEstimate> decisions;
  for (auto [layer, figures] : llvm::zip(step.layers, step.figures)) {
    LayerEstimate &made = decisions.emplace_back();
    if (layer.kind == PlannedLayer::Kind::input)
      continue;
    made = estimates.lookup(layer.name);
    made.sync = layer.sync;
    if (layer.sync.empty())
      made.gradientBytes = 0;
    // The estimate counts a shared parameter for one of its layers only.
    else if (made.gradientBytes == 0 && made.decision < 0)
      made.gradientBytes = layer.parameterBytes;
    made.gradients = figures.gradients;
    made.exposed = std::max(0.0, figures.exposed - figures.activations);
  }
  return decisions;
}

std::string reasonOf(const LayerEstimate &layer, double step) {
  std::vector<std::string> reasons;
  auto has = [&](StringRef role) {
    return llvm::is_contained(layer.roles, role);
  };
  auto method = dist::symbolizeSyncMethod(layer.sync);
  bool sendsFactors = method && !dist::definitionOf(*method).reducesGradient();
  bool isSent = layer.gradientBytes > 0;
  std::string gradient = "a gradient of " + formatBytes(layer.gradientBytes);
  auto sends = [&]() -> std::string {
    return layer.sentBytes > 0
               ? ", sends " + formatBytes(layer.sentBytes) + " of activations"
               : "";
  };
  if (sendsFactors)
    reasons.push_back("sends factors of " + formatBytes(layer.factorBytes) +
                      " instead of " + gradient);
  // Attention and frozen layers have no weight that is trained.
  if (has("model") || has("model.in"))
    reasons.push_back((layer.weightBytes > 0
                           ? "weight sharded to " +
                                 formatBytes(layer.weightBytes) + " per rank" +
                                 (isSent ? "" : ", no gradient sync")
                           : "tensor parallel") +
                      sends());
  if (has("domain"))
    reasons.push_back(
        "spatially sharded" + sends() +
        (has("batch") ? "" : ", and can use more ranks than samples"));
  // The alternatives were estimated for the exact plan.
  if (layer.sync == "gossip" || layer.sync == "diloco") {
    reasons.push_back("mixes " + formatBytes(layer.gradientBytes) +
                      (layer.sync == "gossip"
                           ? " of parameters during the step"
                           : " of parameters once in a period"));
    return llvm::join(reasons, "; ");
  }
  if (has("batch") && isSent && !sendsFactors)
    reasons.push_back("data parallel: reduces " + gradient +
                      (layer.exposed > layer.gradients / 4
                           ? ", partly exposed"
                           : ", overlapped with compute"));
  else if (has("batch") && reasons.empty())
    reasons.emplace_back("data parallel");
  if (reasons.empty() && isSent)
    reasons.push_back("follows its operands: reduces " + gradient);
  else if (reasons.empty() && !layer.other.empty())
    reasons.emplace_back(llvm::all_equal(layer.roles) && has("-") ? "replicated"
                                                                  : "sharded");
  else if (reasons.empty() && !layer.sync.empty())
    reasons.emplace_back("follows its operands: shares its parameter");
  if (reasons.empty())
    return "";
  if (!layer.other.empty() && layer.loss > 0)
    reasons.push_back(formatv("next best {0}, estimated {1:F3} ms slower",
                              layer.other, 1e3 * layer.loss));
  else if (!layer.other.empty() && layer.loss > -1e-3 * step)
    reasons.push_back(layer.other + " would be as fast");
  return llvm::join(reasons, "; ");
}

/// Returns, by the name of its layer, the first matmul, convolution, attention
/// or look-up. Residual sums have splits too, but are of little interest.
static llvm::StringMap<const planner::Operation *>
mainOperationsOf(const StepGraph &graph) {
  llvm::StringMap<const planner::Operation *> found;
  for (const planner::Anchor &anchor : graph.anchors)
    if (const planner::Operation &operation =
            graph.operations[anchor.operation];
        !graph.signatures[operation.signature].isPointwise)
      found.try_emplace(anchor.layer, &operation);
  return found;
}

static std::string parallelismOf(const LayerEstimate &layer) {
  llvm::SmallVector<StringRef> kinds;
  auto add = [&](StringRef kind, std::initializer_list<StringRef> roles) {
    if (llvm::any_of(layer.roles, [&](StringRef role) {
          return llvm::is_contained(roles, role);
        }))
      kinds.push_back(kind);
  };
  add("data", {"batch"});
  add(layer.kernel == "nn.routed_matmul" &&
              StringRef(layer.split).contains((nn::kExpertDim + ":").str())
          ? "expert"
          : "tensor",
      {"model", "model.in", "other"});
  add("spatial", {"domain"});
  return kinds.empty() ? "replicated" : llvm::join(kinds, " + ") + " parallel";
}

std::string describeParallelism(const StepGraph &graph,
                                ArrayRef<LayerEstimate> layers) {
  auto mains = mainOperationsOf(graph);
  std::map<std::string, int> counts;
  for (const LayerEstimate &layer : layers)
    if (mains.count(layer.layer))
      ++counts[parallelismOf(layer)];
  if (counts.size() <= 1)
    return counts.empty() ? "sharded as the inputs are" : counts.begin()->first;
  std::vector<std::pair<std::string, int>> kinds(counts.begin(), counts.end());
  llvm::stable_sort(
      kinds, [](const auto &a, const auto &b) { return a.second > b.second; });
  std::vector<std::string> parts;
  for (const auto &[kind, count] : kinds)
    parts.push_back(formatv("{0} in {1}{2}", kind, count,
                            !parts.empty() ? ""
                            : count == 1   ? " layer"
                                           : " layers"));
  return llvm::join(parts, ", ");
}

} // namespace partita::sweep
