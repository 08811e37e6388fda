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
#include "runtime/text/Quantity.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/JSON.h"

using namespace mlir;

namespace partita::plan {

namespace {
/// What a planned module knows beyond its decisions.
struct Annotations {
  StringAttr semantics;
};

struct Setting {
  StringRef key;
  llvm::json::Value value;
  /// False if a plan file leaves the key out.
  bool isWritten = false;
};
} // namespace

static std::vector<Setting> listSettings(const dist::PlanSettings &plan) {
  auto optional = [](StringRef key, bool isDecided, llvm::json::Value value) {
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
      optional("mix_delay", outer.delay.has_value(), outer.delay),
      optional("mix_bits", outer.bits.has_value(), outer.bits),
      optional("outer_lr", outer.lr.has_value(), outer.lr),
      optional("outer_momentum", outer.momentum.has_value(),
               outer.momentum == dist::OuterChoice::kAutomatic
                   ? "auto"
                   : llvm::json::Value(outer.momentum)),
      optional("recompute", !plan.recompute.empty(), plan.recompute),
      optional("offload", !plan.offload.empty(), plan.offload),
      optional("device_budgets", !plan.deviceBudgets.empty(),
               plan.deviceBudgets),
      optional("row_slice", plan.rowSlice != 0,
               plan.rowSlice > 0 ? llvm::json::Value(plan.rowSlice) : "off"),
      optional("devices", !plan.devices.empty(), plan.devices),
      optional("pipeline", pipeline.stages > 0, pipeline.stages),
      optional("first_layers", !pipeline.firstLayers.empty(),
               pipeline.firstLayers),
      optional("stage", !rules.empty(), rules),
      optional("pipeline_placement",
               pipeline.style || !pipeline.placement.empty(),
               pipeline.style ? llvm::json::Value(spellingOf(*pipeline.style))
                              : llvm::json::Value(pipeline.placement)),
      optional("pipeline_widths", !pipeline.widths.empty(), pipeline.widths),
      optional("pipeline_schedule", pipeline.order.has_value(),
               spellingOf(pipeline.order.value_or(dist::PipelineOrder()))),
      optional("pipeline_warmup", pipeline.warmup > 0, pipeline.warmup)};
}

static std::string textOf(const llvm::json::Value &value) {
  if (const llvm::json::Array *list = value.getAsArray())
    return llvm::join(llvm::map_range(*list, textOf),
                      list->front().getAsString() ? " " : ",");
  if (std::optional<int64_t> integer = value.getAsInteger())
    return std::to_string(*integer);
  std::optional<StringRef> text = value.getAsString();
  return text ? text->str() : formatShortest(*value.getAsNumber());
}

SmallVector<std::pair<StringRef, std::string>>
describeSettings(const dist::PlanSettings &settings) {
  SmallVector<std::pair<StringRef, std::string>> texts;
  for (const Setting &setting : listSettings(settings))
    texts.emplace_back(setting.key, textOf(setting.value));
  return texts;
}

static std::string writePlan(const Plan &plan, const Annotations *notes) {
  std::string text;
  llvm::raw_string_ostream os(text);
  llvm::json::OStream json(os, /*IndentSize=*/2);
  json.objectBegin();
  json.attribute("version", 1);
  if (!plan.grid.axes.empty())
    json.attributeObject("grid", [&] {
      for (const auto &[axis, size] : plan.grid.axes)
        json.attribute(axis, size);
    });
  if (plan.grid.axes.size() > 1)
    json.attribute("axis_order",
                   llvm::json::Array(llvm::make_first_range(plan.grid.axes)));
  for (const Setting &setting : listSettings(plan))
    if (setting.isWritten) {
      json.attributeBegin(setting.key);
      // LLVM would print 0.7 with all its 17 digits.
      if (setting.value.kind() == llvm::json::Value::Number)
        json.rawValue(textOf(setting.value));
      else
        json.value(setting.value);
      json.attributeEnd();
    }
  if (plan.hasExactBuckets)
    json.attribute("exact_buckets", true);
  if (notes && notes->semantics)
    json.attribute("semantics", notes->semantics.getValue());
  if (!plan.rewrites.empty())
    json.attribute("rewrites", plan.rewrites);
  json.attributeObject("layers", [&] {
    for (const PlanLayer &layer : plan.layers)
      json.attributeObject(layer.name, [&] {
        if (!layer.op.empty())
          json.attribute("op", layer.op);
        json.attribute("split", printSplit(layer.items));
      });
  });
  json.attributeObject("parameters", [&] {
    for (const PlanParameter &parameter : plan.parameters)
      json.attributeObject(parameter.name, [&] {
        if (const std::optional<SyncChoice> &sync = parameter.sync)
          json.attribute("sync", syncText(*sync));
        if (notes)
          json.attribute("axes", parameter.axes);
      });
  });
  json.objectEnd();
  return text + "\n";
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
