//===- PlanWriter.cpp - Writes plan files ---------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Request/PlanWriter.h"
#include "passes/Plan/Request/Choices.h"
#include "passes/Plan/Request/LayerSplits.h"
#include "passes/Simplify/KeptLayers.h"
#include "passes/Simplify/Rewrites.h"
#include "runtime/io/Json.h"
#include "runtime/text/Quantity.h"
#include "llvm/ADT/StringExtras.h"
#include <nlohmann/json.hpp>

using namespace mlir;

namespace partita::plan {

namespace {
/// What a planned module knows beyond its decisions.
struct Annotations {
  StringAttr semantics;
};

struct Setting {
  StringRef key;
  Json value;
  /// False if a plan file leaves the key out.
  bool isWritten = false;
};
} // namespace

static std::vector<Setting> listSettings(const dist::PlanSettings &plan) {
  auto optional = [](StringRef key, bool isDecided, Json value) {
    return Setting{key, isDecided ? std::move(value) : "", isDecided};
  };
  GossipChoice replicas = plan.gossip.value_or(GossipChoice());
  const dist::OuterChoice &outer = plan.outer;
  dist::PipelineChoice pipeline =
      plan.pipeline.stages == 1 ? dist::PipelineChoice() : plan.pipeline;
  std::vector<std::string> rules;
  llvm::transform(pipeline.rules, std::back_inserter(rules),
                  std::mem_fn(&dist::StageRule::str));
  return {
      {"servers", plan.servers, plan.servers > 0},
      optional("bucket_bytes", plan.bucketBytes > 0, plan.bucketBytes),
      optional("micro_batch", !plan.microBatch.empty(), plan.microBatch),
      {"zero", plan.zeroStage(), plan.zero > 0},
      optional("zero_group", plan.zeroGroup > 0, plan.zeroGroup),
      optional("state_shares", !plan.stateShares.empty(), plan.stateShares),
      optional("gossip", plan.gossip.has_value(),
               replicas.method->printForPlan(replicas)),
      {"mix_every", std::max<int64_t>(plan.mixEvery, 1),
       plan.mixEvery > 1 || plan.period() != plan.mixing().defaultPeriod},
      optional("mix_delay", outer.delay.has_value(), outer.delay.value_or(0)),
      optional("mix_bits", outer.bits.has_value(), outer.bits.value_or(0)),
      optional("outer_lr", outer.lr.has_value(), outer.lr.value_or(0)),
      optional("outer_momentum", outer.momentum.has_value(),
               outer.momentum == dist::OuterChoice::kAutomatic
                   ? "auto"
                   : Json(outer.momentum.value_or(0))),
      optional("recompute", !plan.recompute.empty(), plan.recompute),
      optional("offload", !plan.offload.empty(), plan.offload),
      optional("device_budgets", !plan.deviceBudgets.empty(),
               plan.deviceBudgets),
      optional("row_slice", plan.rowSlice != 0,
               plan.rowSlice > 0 ? Json(plan.rowSlice) : "off"),
      optional("devices", !plan.devices.empty(), plan.devices),
      optional("pipeline", pipeline.stages > 0, pipeline.stages),
      optional("first_layers", !pipeline.firstLayers.empty(),
               pipeline.firstLayers),
      optional("stage", !rules.empty(), rules),
      optional("pipeline_placement",
               pipeline.style || !pipeline.placement.empty(),
               pipeline.style ? Json(std::string(spellingOf(*pipeline.style)))
                              : Json(pipeline.placement)),
      optional("pipeline_widths", !pipeline.widths.empty(), pipeline.widths),
      optional("pipeline_schedule", pipeline.order.has_value(),
               std::string(
                   spellingOf(pipeline.order.value_or(dist::PipelineOrder())))),
      optional("pipeline_warmup", pipeline.warmup > 0, pipeline.warmup)};
}

static std::string textOf(const Json &value) {
  if (value.is_array())
    return llvm::join(llvm::map_range(value, textOf),
                      value.front().is_string() ? " " : ",");
  if (std::optional<int64_t> integer = integerOf(value))
    return std::to_string(*integer);
  return value.is_string() ? value.get<std::string>()
                           : formatShortest(value.get<double>());
}

SmallVector<std::pair<StringRef, std::string>>
describeSettings(const dist::PlanSettings &settings) {
  SmallVector<std::pair<StringRef, std::string>> texts;
  for (const Setting &setting : listSettings(settings))
    texts.emplace_back(setting.key, textOf(setting.value));
  return texts;
}

static std::string writePlan(const Plan &plan, const Annotations *notes) {
  Json json = {{"version", 1}};
  for (const auto &[axis, size] : plan.grid.axes)
    json["grid"][axis] = size;
  if (plan.grid.axes.size() > 1)
    json["axis_order"] =
        llvm::to_vector(llvm::make_first_range(plan.grid.axes));
  for (const Setting &setting : listSettings(plan))
    if (setting.isWritten)
      json[setting.key.str()] = setting.value;
  if (plan.hasExactBuckets)
    json["exact_buckets"] = true;
  if (notes && notes->semantics)
    json["semantics"] = notes->semantics.str();
  if (!plan.rewrites.empty())
    json["rewrites"] = plan.rewrites;
  // A search for each name would take quadratic time.
  Json::object_t layers, parameters;
  for (const PlanLayer &layer : plan.layers) {
    Json entry;
    if (!layer.op.empty())
      entry["op"] = layer.op;
    entry["split"] = printSplit(layer.items);
    layers.emplace_back(layer.name, std::move(entry));
  }
  for (const PlanParameter &parameter : plan.parameters) {
    Json entry = Json::object();
    if (const std::optional<SyncChoice> &sync = parameter.sync)
      entry["sync"] = syncText(*sync);
    if (notes)
      entry["axes"] = parameter.axes;
    parameters.emplace_back(parameter.name, std::move(entry));
  }
  json["layers"] = std::move(layers);
  json["parameters"] = std::move(parameters);
  return dumpJson(json, /*indent=*/2) + "\n";
}

std::string planAsJson(const Plan &plan) { return writePlan(plan, nullptr); }

static Plan readPlanOf(ModuleOp module, Annotations &notes) {
  Plan plan;
  plan.overrideWith(dist::PlanSettings::of(module));
  // Every parameter is listed with its own method.
  plan.zero.reset();
  notes.semantics = module->getAttrOfType<StringAttr>(kSemanticsAttr);
  if (auto grid = module->getAttrOfType<dist::GridAttr>(dist::kGridAttr))
    for (auto [axis, size] : llvm::zip(grid.getAxes(), grid.getSizes()))
      plan.grid.axes.emplace_back(axis.str(), size);
  plan.rewrites = simplify::rewritesOf(module);
  for (const auto &[name, layer] : layersOf(module)) {
    std::optional<SplitItems> items = describeLayer(layer);
    if (!items)
      continue;
    plan.layers.push_back({name, *items, {}});
    const LayerOp *main =
        layer.follows()
            ? layer.ops.begin()
            : llvm::find_if_not(layer.ops, std::mem_fn(&LayerOp::follows));
    // Without its operation the entry is a pin again, which keeps the layer.
    if (!simplify::isKept(main->op))
      plan.layers.back().op = main->op->getName().getStringRef();
  }
  for (auto variable : module.getOps<nn::VariableOp>())
    if (auto sync = variable->getAttrOfType<dist::SyncAttr>(dist::kSyncAttr)) {
      PlanParameter &parameter = plan.parameters.emplace_back();
      parameter.name = variable.getSymName();
      parameter.sync = {sync.getMethod(), sync.getAlgorithm()};
      for (StringAttr axis : sync.getAxes())
        parameter.axes.push_back(axis.str());
    }
  return plan;
}

Plan planOf(ModuleOp module) {
  Annotations unused;
  return readPlanOf(module, unused);
}

std::string planAsJson(ModuleOp module, int64_t exactBucketBytes) {
  Annotations notes;
  Plan plan = readPlanOf(module, notes);
  plan.hasExactBuckets = exactBucketBytes > 0;
  if (plan.hasExactBuckets)
    plan.bucketBytes = exactBucketBytes;
  return writePlan(plan, &notes);
}

} // namespace partita::plan
