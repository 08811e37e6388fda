//===- PinnedRewrites.cpp - Rewrites around pinned layers -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Phases/PinnedRewrites.h"
#include "dialects/Partita/HiddenDiagnostics.h"
#include "passes/Plan/Request/Pins.h"
#include "passes/Simplify/KeptLayers.h"
#include "passes/Simplify/Passes.h"
#include "passes/Simplify/Rewrites.h"
#include "runtime/text/Quantity.h"

using namespace mlir;

namespace partita {
namespace {

/// A module with its layers, and the pins on them.
struct PinnedGraph {
  PinnedGraph(ModuleOp module, const plan::Plan &plan)
      : layers(plan::layersOf(module)), pins(plan, layers) {}

  const plan::Layer *find(const std::string &name) const {
    auto found = layers.find(name);
    return found == layers.end() ? nullptr : &found->second;
  }

  plan::Layers layers;
  plan::Pins pins;
};

/// A layer to which its pin cannot be applied after a rewrite.
struct LostLayer {
  const plan::Layer *layer;
  const plan::Pin *pin;
};

/// Counts the operations of the forward pass, and the bytes that they write.
struct ForwardWork {
  explicit ForwardWork(ModuleOp module) {
    module.walk([&](nn::PartitionableOp op) {
      if (isa<nn::ReshapeOp, nn::ConstantOp, nn::BroadcastOp>(op))
        return;
      ++operations;
      for (Value result : op->getResults())
        bytes += double(nn::byteSize(nn::tensorType(result)));
    });
  }

  int64_t operations = 0;
  double bytes = 0;
};

} // namespace

/// Returns the pinned layers of `before` that are gone from `after`, or that
/// their pin does not suit there. A wildcard may lose some of its layers, and a
/// parameter may get other readers.
static std::vector<LostLayer> findLostLayers(const PinnedGraph &before,
                                             const PinnedGraph &after) {
  DenseMap<std::pair<const void *, const void *>, const plan::Pin *> later;
  for (const plan::Pin &pin : after.pins.all())
    later[{pin.entry, pin.rule}] = &pin;
  std::vector<LostLayer> lost;
  for (const plan::Pin &pin : before.pins.all()) {
    if (pin.isRecord)
      continue;
    ArrayRef<const plan::Layer *> left =
        later.at({pin.entry, pin.rule})->layers;
    DenseSet<const plan::Layer *> isLeft(left.begin(), left.end());
    for (const plan::Layer *layer : pin.layers) {
      const plan::Layer *now = after.find(layer->name);
      bool isNamed = pin.isExact &&
                     nn::matchLayer(pin.pattern, {layer->name, layer->node}) <=
                         nn::Match::name;
      // A rule that another overrides must still match something.
      if (now ? before.pins.of(*layer) == &pin && !pin.suits(*now) &&
                    (left.empty() || isLeft.contains(now))
              : isNamed || left.empty())
        lost.push_back({layer, &pin});
    }
  }
  return lost;
}

/// Returns a copy of `module` after `rewrites`, or null if one of them fails.
/// The run on the module itself reports that.
static OwningOpRef<ModuleOp> tryOnCopy(ModuleOp module,
                                       ArrayRef<Rewrite> rewrites) {
  OwningOpRef<ModuleOp> copy = module.clone();
  const HideDiagnostics hidden(module.getContext());
  PassManager manager(module.getContext());
  manager.enableVerifier(false);
  for (const Rewrite &create : rewrites)
    manager.addPass(create(/*isTrial=*/true));
  return succeeded(manager.run(*copy)) ? std::move(copy) : nullptr;
}

/// Returns the layer of `after` that has taken in `layer` of `before`, or null.
static const plan::Layer *findSuccessor(const plan::Layer &layer,
                                        const PinnedGraph &before,
                                        const PinnedGraph &after) {
  auto isFused = [](const plan::LayerOp &each) {
    return isa<nn::AttentionOp, nn::LayerNormOp, nn::GroupNormOp, nn::RotaryOp,
               nn::RoutedMatmulOp, nn::RemapOp>(each.op);
  };
  // A fused layer has the name of its last node.
  for (const plan::Layer *next = &layer; next;) {
    if (const plan::Layer *now = after.find(next->name))
      return llvm::any_of(now->ops, isFused) ? now : nullptr;
    const plan::Layer *last = std::exchange(next, nullptr);
    for (const plan::LayerOp &each : last->ops)
      for (Operation *user : each.op->getUsers())
        if (const plan::Layer *reader =
                before.find(plan::layerName(user->getLoc()));
            reader > std::max(last, next))
          next = reader;
  }
  return nullptr;
}

namespace {

class PinnedRewritesPass
    : public PassWrapper<PinnedRewritesPass, OperationPass<ModuleOp>> {
public:
  MLIR_DEFINE_EXPLICIT_INTERNAL_INLINE_TYPE_ID(PinnedRewritesPass)

  PinnedRewritesPass(std::vector<Rewrite> rewrites, plan::Plan plan)
      : rewrites(std::move(rewrites)), plan(std::move(plan)) {}

  StringRef getName() const override { return "PinnedRewrites"; }

  void getDependentDialects(DialectRegistry &registry) const override {
    for (const Rewrite &create : rewrites)
      create(/*isTrial=*/true)->getDependentDialects(registry);
  }

  void runOnOperation() override {
    ModuleOp module = getOperation();
    if (failed(nn::verifyFunctions(module)))
      return signalPassFailure();
    // Pins that suit the last form of the graph need not suit the earlier ones.
    if (OwningOpRef<ModuleOp> all = tryOnCopy(module, rewrites);
        all && simplify::rewritesOf(*all) != simplify::rewritesOf(module)) {
      PinnedGraph before(module, plan), after(*all, plan);
      for (LostLayer lost : findLostLayers(before, after))
        endangered.insert(lost.layer->name);
    }
    for (const Rewrite &create : rewrites) {
      OpPassManager manager(ModuleOp::getOperationName());
      if (endangered.empty() || keepPinnedLayers(create))
        manager.addPass(create(/*isTrial=*/false));
      if (failed(runPipeline(manager, module)))
        return signalPassFailure();
    }
  }

private:
  /// Returns the layers that suit their pins now, but not after a rewrite.
  std::vector<LostLayer> lostIn(const PinnedGraph &before,
                                const PinnedGraph &after) const {
    std::vector<LostLayer> lost = findLostLayers(before, after);
    llvm::erase_if(lost, [&](LostLayer each) {
      return !endangered.contains(each.layer->name) ||
             !each.pin->suits(*each.layer);
    });
    return lost;
  }

  /// Lists in the module the layers that a rewrite must keep. Returns false if
  /// it cannot keep them, and so must not run at all.
  bool keepPinnedLayers(const Rewrite &create) {
    ModuleOp module = getOperation();
    OwningOpRef<ModuleOp> free = tryOnCopy(module, create);
    if (!free)
      return true;
    PinnedGraph before(module, plan), after(*free, plan);
    std::vector<LostLayer> lost = lostIn(before, after);
    if (lost.empty())
      return true;
    for (LostLayer each : lost)
      simplify::keepLayer(module, each.layer->name);
    OwningOpRef<ModuleOp> kept = tryOnCopy(module, create);
    bool canKeep = kept && lostIn(before, PinnedGraph(*kept, plan)).empty();
    ForwardWork least(*free), work(canKeep ? *kept : module);
    if (work.operations <= least.operations && work.bytes <= least.bytes)
      return canKeep;

    auto [layer, pin] = lost.front();
    InFlightDiagnostic remark = emitRemark(layer->ops.front().op->getLoc());
    remark << pin->source << " keeps "
           << (!canKeep           ? "the model"
               : lost.size() == 1 ? "this layer"
                                  : "this and other pinned layers")
           << " from " << create(/*isTrial=*/true)->getArgument()
           << ": the forward pass has "
           << std::max<int64_t>(work.operations - least.operations, 0)
           << " more operations, and writes "
           << formatBytes(std::max(work.bytes - least.bytes, 0.0))
           << " more for a batch in fp32";
    Diagnostic &note = remark.attachNote(UnknownLoc::get(&getContext()));
    if (const plan::Layer *fused = findSuccessor(*layer, before, after))
      note << "to keep the fusion, split " << plan::quoted(fused->name)
           << " along "
           << plan::describeDims(
                  llvm::max_element(fused->ops, [](auto &a, auto &b) {
                    return a.op->getNumOperands() < b.op->getNumOperands();
                  })->space);
    else
      note << "partita plan shows the layers and dimensions that cost nothing "
              "to name";
    return canKeep;
  }

  std::vector<Rewrite> rewrites;
  plan::Plan plan;
  /// The layers whose pins would not apply after all rewrites.
  llvm::StringSet<> endangered;
};

} // namespace

void addRewrites(OpPassManager &manager, std::vector<Rewrite> rewrites,
                 const plan::Plan &plan) {
  if (!plan.layers.empty() || !plan.splitRules.empty())
    return manager.addPass(
        std::make_unique<PinnedRewritesPass>(std::move(rewrites), plan));
  for (const Rewrite &create : rewrites)
    manager.addPass(create(/*isTrial=*/false));
}

std::set<std::string>
findNodesToKeep(ModuleOp imported, const plan::Plan &plan,
                const std::map<std::string, std::string> &rewrittenLayers) {
  std::set<std::string> nodes;
  if (rewrittenLayers.empty() ||
      (plan.layers.empty() && plan.splitRules.empty()))
    return nodes;
  // The importer leaves it to this pass to finish some of its rewrites.
  Rewrite remap = [](bool) { return createRemapIndices(); };
  OwningOpRef<ModuleOp> remapped = tryOnCopy(imported, remap);
  if (!remapped)
    return nodes;
  PinnedGraph before(imported, plan), after(*remapped, plan);
  auto suitsPin = [](const PinnedGraph &graph, const std::string &name) {
    const plan::Layer *layer = graph.find(name);
    const plan::Pin *pin = layer ? graph.pins.of(*layer) : nullptr;
    return layer && (!pin || pin->isRecord || pin->suits(*layer));
  };
  // The split of a look-up names dimensions that a slice in its place lacks.
  auto hasLostLookUp = [&](const std::string &name) {
    const plan::Layer *layer = before.find(name);
    auto isLookUp = [](const plan::LayerOp &each) {
      return isa<nn::GatherOp>(each.op);
    };
    return layer && llvm::none_of(layer->ops, isLookUp) &&
           llvm::any_of(plan.layers, [&](const plan::PlanLayer &entry) {
             return entry.name == name &&
                    entry.op == nn::GatherOp::getOperationName();
           });
  };
  for (const auto &[node, name] : rewrittenLayers) {
    if (hasLostLookUp(name))
      nodes.insert(node);
    LayerName layer{name, node};
    auto missesLayer = [&](const plan::Pin &pin) {
      return pin.layers.empty() && !pin.isRecord &&
             nn::matchLayer(pin.pattern, layer) != nn::Match::none;
    };
    if (before.find(name) ? !suitsPin(before, name) && !suitsPin(after, name)
                          : llvm::any_of(before.pins.all(), missesLayer))
      nodes.insert(node);
  }
  return nodes;
}

} // namespace partita
