//===- Blocks.cpp - What a pattern recomputes together --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Recompute/Blocks.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/Interfaces/PipelineChoice.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/NN/IR/Encodings.h"
#include "dialects/NN/IR/Logits.h"
#include "dialects/NN/IR/NamePatterns.h"
#include "dialects/SPMD/IR/LayerNames.h"
#include "llvm/ADT/SetVector.h"
#include "llvm/ADT/StringExtras.h"
#include <map>
#include <ranges>

using namespace mlir;

namespace partita::recompute {

using Layer = ForwardPass::Layer;

static LayerBlock blockBetween(const ForwardPass &forward, int begin, int end) {
  LayerBlock block;
  for (const Layer &layer : forward.getLayers().slice(begin, end - begin))
    block.layers.push_back(layer.op);
  return block;
}

//===----------------------------------------------------------------------===//
// Modules and nodes
//===----------------------------------------------------------------------===//

/// The outermost proper prefix of `path` that matches, or "".
static StringRef scopeMatching(StringRef pattern, StringRef path,
                               char separator) {
  std::string nested = ("*" + Twine(separator) + pattern).str();
  for (size_t end = path.find(separator, 1); end != StringRef::npos;
       end = path.find(separator, end + 1))
    if (StringRef scope = path.take_front(end);
        nn::matchesPattern(pattern, scope) || nn::matchesPattern(nested, scope))
      return scope;
  return "";
}

/// The matching module that owns the weight called `name`, or "".
static StringRef moduleMatching(StringRef pattern, StringRef name) {
  StringRef module = scopeMatching(pattern, name, '.');
  if (module.empty())
    return nn::matchesPattern(pattern, name) ? name.rsplit('.').first : "";
  // A list of blocks, as `layers`, stands for each of them.
  auto [child, inside] = name.drop_front(module.size() + 1).split('.');
  StringRef own = module.drop_front(module.rfind('.') + 1);
  bool isList = llvm::all_of(child, llvm::isDigit) && inside.contains('.') &&
                !llvm::all_of(own, llvm::isDigit);
  return isList ? name.take_front(module.size() + 1 + child.size()) : module;
}

static bool readsModuleWeight(const Layer &layer) {
  return llvm::any_of(layer.weights, [](nn::VariableOp weight) {
    return nn::sourceOf(weight).contains('.');
  });
}

NamedBlocks::NamedBlocks(const ForwardPass &forward) : forward(forward) {
  for (auto [i, layer] : llvm::enumerate(forward.getLayers())) {
    LayerName name = LayerName::of(layer.op->getLoc());
    layerNames.add(i, name.name);
    layerNames.add(i, name.node);
    for (nn::VariableOp weight : layer.weights)
      weightNames.add(i, nn::sourceOf(weight));
    if (readsModuleWeight(layer))
      moduleLayers.push_back(i);
    if (name.name != "loss")
      end = static_cast<int>(i) + 1;
  }
}

/// Returns, in ascending order, the layers whose weights may match `pattern`,
/// and the nearest layers of modules before and after each, which bound a call.
std::vector<size_t> NamedBlocks::layersNear(StringRef pattern) const {
  std::vector<size_t> near;
  for (size_t layer : weightNames.candidatesFor(pattern)) {
    near.push_back(layer);
    auto [at, after] =
        std::equal_range(moduleLayers.begin(), moduleLayers.end(), layer);
    if (at != moduleLayers.begin())
      near.push_back(at[-1]);
    if (after != moduleLayers.end())
      near.push_back(*after);
  }
  llvm::sort(near);
  near.erase(llvm::unique(near), near.end());
  return near;
}

/// Node names need not tell of modules, but weights do. A call of a module
/// spans the layers that read its weights, and extends to the narrowest cuts
/// before and after them: over its first norm and its last residual sum.
std::vector<LayerBlock> NamedBlocks::moduleBlocks(StringRef pattern) const {
  struct Call {
    StringRef module;
    int first, last;
  };
  // With a nameless one for every other layer that reads a module's weight.
  std::vector<Call> calls;
  for (size_t i : layersNear(pattern)) {
    const Layer &layer = forward.getLayers()[i];
    int index = static_cast<int>(i);
    StringRef module;
    for (nn::VariableOp weight : layer.weights)
      if (module.empty())
        module = moduleMatching(pattern, nn::sourceOf(weight));
    if (!module.empty() && !calls.empty() && calls.back().module == module)
      calls.back().last = index;
    else if (!module.empty() || readsModuleWeight(layer))
      calls.push_back({module, index, index});
  }
  std::vector<LayerBlock> blocks;
  for (auto [i, call] : llvm::enumerate(calls)) {
    if (call.module.empty())
      continue;
    int before = i == 0 ? 0 : calls[i - 1].last + 1;
    int after = i + 1 == calls.size() ? end : calls[i + 1].first;
    blocks.push_back(blockBetween(forward,
                                  forward.narrowestCut(before, call.first),
                                  forward.narrowestCut(call.last + 1, after)));
  }
  return blocks;
}

/// Returns one block for each matching module of the layers' names, and one for
/// the layers that match by their whole name.
std::vector<LayerBlock> NamedBlocks::nodeBlocks(StringRef pattern) const {
  ArrayRef<Layer> layers = forward.getLayers();
  DenseMap<size_t, std::string> scopes;
  nn::Selection selected =
      nn::selectClosest(layerNames.candidatesFor(pattern), [&](size_t i) {
        LayerName name = LayerName::of(layers[i].op->getLoc());
        scopes[i] = scopeMatching(pattern, name.node, '/');
        if (!scopes[i].empty())
          return nn::Match::node;
        nn::Match match = nn::matchLayer(pattern, name);
        if (match == nn::Match::module)
          scopes[i] = scopeMatching(nn::pathOf(pattern),
                                    nn::pathOf(name.name) + ".", '.');
        return match;
      });
  std::map<std::string, LayerBlock> found;
  for (size_t i : selected.indices) {
    LayerBlock &block = found[scopes[i]];
    block.layers.push_back(layers[i].op);
    block.keepsOutputs = false;
  }
  return std::ranges::to<std::vector>(std::views::values(found));
}

std::vector<LayerBlock> NamedBlocks::find(StringRef pattern) const {
  std::vector<LayerBlock> blocks = moduleBlocks(pattern);
  return blocks.empty() ? nodeBlocks(pattern) : blocks;
}

std::string describeNoMatch(const ForwardPass &forward, StringRef pattern) {
  llvm::SetVector<StringRef> modules;
  for (const Layer &layer : forward.getLayers())
    for (nn::VariableOp weight : layer.weights) {
      StringRef name = nn::sourceOf(weight);
      for (size_t dot = name.find('.'); dot != StringRef::npos;
           dot = name.find('.', dot + 1))
        modules.insert(name.take_front(dot));
    }
  std::vector<std::string> names(modules.begin(), modules.end());
  if (modules.empty())
    for (const Layer &layer : forward.getLayers())
      if (std::string node = spmd::locationName(layer.op->getLoc());
          names.empty() || names.back() != node)
        names.push_back(node);
  return "no module or node matches; " +
         nn::nearNames(modules.empty() ? "nodes" : "modules", pattern, names);
}

//===----------------------------------------------------------------------===//
// Checkpoints
//===----------------------------------------------------------------------===//

/// How many times larger the step's activations are than those that a rank
/// holds at once.
static int64_t activationShards(func::FuncOp step) {
  dist::GridAttr grid = dist::gridOf(step);
  int64_t shards = grid ? grid.getNumRanks() : 1;
  if (auto sizes = step->getParentOp()->getAttrOfType<DenseI64ArrayAttr>(
          dist::kMicroBatchAttr))
    shards = std::max(shards, nn::batchOf(step).value_or(1) /
                                  *llvm::max_element(sizes.asArrayRef()));
  return shards;
}

/// Returns the last layer with weights if it multiplies the logits of a
/// cross-entropy, which partita-fuse-loss computes chunk by chunk unless they
/// are recomputed. Otherwise returns the number of layers.
static int headOf(const ForwardPass &forward) {
  ArrayRef<Layer> layers = forward.getLayers();
  Operation *head = nullptr;
  for (const auto *layer = layers.end(); layer != layers.begin();) {
    Operation *op = (--layer)->op;
    if (op == head && isa<nn::MatmulOp>(op))
      return static_cast<int>(layer - layers.begin());
    // An addition here is that of the bias.
    if (!layer->weights.empty() && !isa<nn::AddOp>(op))
      break;
    if (isa<nn::CrossEntropyOp>(op)) {
      head = nn::beforeScalesAndCaps(op->getOperand(0)).getDefiningOp();
      while (isa_and_nonnull<nn::ReshapeOp, nn::AddOp>(head))
        head = head->getOperand(0).getDefiningOp();
    }
  }
  return static_cast<int>(layers.size());
}

/// True if the ranks divide the classes, so that the logits are stored.
static bool hasShardedClasses(const Layer &head) {
  auto split = head.op->getAttrOfType<dist::SplitAttr>(dist::kSplitAttr);
  return split && split.find("n") >= 0;
}

/// Returns by layer what recomputing it holds for the backward pass.
static std::vector<int64_t> savedByLayers(const ForwardPass &forward,
                                          func::FuncOp step, int head) {
  int count = static_cast<int>(forward.getLayers().size());
  int64_t shards = activationShards(step);
  std::vector<int64_t> saved;
  for (const Layer &layer : forward.getLayers()) {
    saved.push_back(layer.savedBytes);
    // ZeRO-3 holds a block's weights from its recomputation to its gradients.
    for (nn::VariableOp weight : layer.weights)
      if (dist::placementsOf(
              weight->getAttrOfType<dist::SyncAttr>(dist::kSyncAttr))
              .shardsValue())
        saved.back() += shards * nn::byteSize(weight.getTensorType());
  }
  if (head < count && !hasShardedClasses(forward.getLayers()[head]))
    for (int i = head; i < count; ++i)
      saved[i] -= forward.getLayers()[i].savedBytes;
  return saved;
}

/// Appends the blocks of one stage, which has the increasing `layers` and keeps
/// checkpoints for `inFlight` micro-batches. The layers from `head` on stay
/// together, and are not recomputed.
///
/// With saved(i, j) for what the backward pass reads of the layers [i, j), and
/// kept(i, j) for their results that cross cut j, the smallest peak of the
/// layers from i on is
///
///     peak(i) = min over j > i of max(saved(i, j), kept(i, j) + peak(j)).
///
/// Earlier blocks come out longer, since fewer checkpoints are left when they
/// are recomputed. The peak grows with the root of the depth (Chen et al.,
/// "Training Deep Nets with Sublinear Memory Cost", 2016). The checkpoints of
/// the other micro-batches are added to it when j is chosen.
static void addBlocksOfStage(const ForwardPass &forward, ArrayRef<int> layers,
                             ArrayRef<int64_t> saved, int head,
                             int64_t inFlight,
                             std::vector<LayerBlock> &blocks) {
  int count = static_cast<int>(layers.size());
  auto placeOf = [&](int layer) {
    return static_cast<int>(llvm::lower_bound(layers, layer) - layers.begin());
  };
  head = placeOf(head);
  std::vector<SmallVector<ForwardPass::Activation, 1>> made(count);
  for (const ForwardPass::Activation &each : forward.getActivations())
    if (int i = placeOf(each.first); i < count && layers[i] == each.first)
      made[i].push_back({each.bytes, i, placeOf(each.last)});

  std::vector<int64_t> peak(count + 1, 0), allKept(count + 1, 0);
  std::vector<int> next(count);
  // By layer, how it changes kept(i, j) for the present i.
  std::vector<int64_t> change(count + 1, 0);
  for (int i = count - 1; i >= 0; --i) {
    for (const ForwardPass::Activation &each : made[i]) {
      change[i] += each.bytes;
      change[each.last] -= each.bytes;
    }
    int64_t least = INT64_MAX, inBlock = 0, kept = 0;
    for (int j = i + 1; j <= count && inBlock <= least; ++j) {
      inBlock += saved[layers[j - 1]];
      kept += change[j - 1];
      if (j > head && j < count)
        continue;
      int64_t most = std::max(inBlock, kept + peak[j]);
      if (int64_t all = most + (inFlight - 1) * (kept + allKept[j]);
          all <= least) {
        least = all;
        peak[i] = most;
        allKept[i] = kept + allKept[j];
        next[i] = j;
      }
    }
  }
  for (int i = 0; i < head && (next[i] < count || inFlight > 1); i = next[i]) {
    LayerBlock &block = blocks.emplace_back();
    for (int layer : layers.slice(i, std::min(next[i], head) - i))
      block.layers.push_back(forward.getLayers()[layer].op);
  }
}

/// Returns one block around each attention before `head`. Slices
/// of rows end at such a layer, so a longer block would keep all wide tensors
/// before its last one.
static std::vector<LayerBlock> blocksForSlices(const ForwardPass &forward,
                                               int head) {
  std::vector<LayerBlock> blocks;
  int begin = 0, previous = -1;
  for (int i = 0; i < head; ++i) {
    if (!isa<nn::AttentionOp, nn::LinearAttentionOp>(forward.getLayers()[i].op))
      continue;
    if (previous >= 0) {
      int cut = forward.narrowestCut(previous + 1, i);
      blocks.push_back(blockBetween(forward, std::exchange(begin, cut), cut));
    }
    previous = i;
  }
  if (previous >= 0)
    blocks.push_back(blockBetween(forward, begin, head));
  return blocks;
}

std::vector<LayerBlock> blocksBetweenCheckpoints(const ForwardPass &forward,
                                                 func::FuncOp step) {
  int head = headOf(forward);
  if (step->getParentOp()->hasAttr(dist::kRowSliceAttr))
    if (auto blocks = blocksForSlices(forward, head); !blocks.empty())
      return blocks;
  // What each stage computes from the inputs alone is small, and is kept.
  std::map<std::optional<int64_t>, std::vector<int>> stages;
  for (auto [i, layer] : llvm::enumerate(forward.getLayers()))
    stages[dist::stageOf(layer.op)].push_back(static_cast<int>(i));
  if (stages.size() > 1)
    stages.erase(std::nullopt);
  auto pipeline = dist::PipelineAttr::of(step);
  auto sizes = step->getParentOp()->getAttrOfType<DenseI64ArrayAttr>(
      dist::kMicroBatchAttr);
  int64_t microBatches =
      sizes ? llvm::divideCeilSigned(nn::batchOf(step).value_or(1),
                                     *llvm::max_element(sizes.asArrayRef()))
            : 1;
  std::vector<int64_t> saved = savedByLayers(forward, step, head);
  std::vector<LayerBlock> blocks;
  for (const auto &[stage, layers] : stages)
    addBlocksOfStage(forward, layers, saved, head,
                     pipeline && stage
                         ? dist::microBatchesInFlight(
                               pipeline.getOrder(), pipeline.getWarmup(),
                               pipeline.getPlacement(), *stage, microBatches)
                         : 1,
                     blocks);
  return blocks;
}

} // namespace partita::recompute
