//===- SlowPaths.cpp - Unfused layers that cost much ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Advice/SlowPaths.h"
#include "dialects/NN/IR/Pass.h"
#include "dialects/SPMD/IR/LayerNames.h"
#include "dialects/SPMD/IR/StepOrder.h"
#include "passes/Analysis/Cost/LaunchShape.h"
#include "passes/Fuse/Passes.h"
#include "passes/Simplify/Passes.h"
#include "runtime/text/Quantity.h"
#include "tools/reports/Advice/UnfusedLayers.h"
#include "llvm/Support/FormatVariadic.h"

#include <map>

using namespace mlir;

namespace partita::advice {

namespace {

constexpr double kNotableShare = 0.1;
/// Tensor cores are fastest on rows of a multiple of so many elements.
constexpr int64_t kAlignedWidth = 8;

//===----------------------------------------------------------------------===//
// Why a layer is unfused, and what to try
//===----------------------------------------------------------------------===//

/// Returns "" if the options leave fusion on.
std::string adviceOnOptions(const PipelineOptions &options, StringRef rewrite) {
  if (makesRewrite(options, rewrite, options.fuseLayers))
    return "";
  return makesRewrite(options, rewrite)
             ? "--fuse-layers is off; leave that option out"
             : simplify::kKeptForPlan.str() + "; plan again without --plan";
}

std::string adviceOnAttention(StringRef obstacle,
                              const PipelineOptions &options) {
  if (obstacle == simplify::kNamedByRule)
    return obstacle.str() + "; name the attention as partita plan prints it";
  if (obstacle == simplify::kKeptForPlan)
    return obstacle.str() + "; plan again without --plan";
  if (std::string advice = adviceOnOptions(options, "partita-fuse-layers");
      !advice.empty())
    return advice;
  return (obstacle.empty() ? "it was not recognised as a softmax over the keys"
                           : obstacle)
             .str() +
         "; write it with scaled_dot_product_attention, or save its memory "
         "with --recompute";
}

std::string adviceOnHead(const UnfusedLayer &head,
                         const PipelineOptions &options) {
  auto loss = cast<nn::CrossEntropyOp>(head.ops.front());
  const std::string otherwise = ", or save its memory with --micro-batch";
  if (options.labelSmoothing > 0)
    return "label smoothing reads all logits; leave --label-smoothing out" +
           otherwise;
  if (!options.classWeights.empty())
    return "its classes have weights; leave --class-weights out" + otherwise;
  if (llvm::count_if(head.ops, llvm::IsaPred<nn::MatmulOp>) > 1)
    return "its logits come from several matmuls, as with an adapter; keep "
           "--lora off this layer" +
           otherwise;
  if (loss.getAxis() + 1 != nn::shapeOf(loss.getLogits()).size())
    return "its classes are not the last dimension; return them there with "
           "--class-axis=-1" +
           otherwise;
  if (llvm::none_of(head.anchor->getBlock()->getOps<nn::MatmulOp>(),
                    [&](nn::MatmulOp op) {
                      return !nn::isForward(op) &&
                             op.getLoc() == head.anchor->getLoc() &&
                             !op.getTransposeA();
                    }))
    return "nothing before it is trained; save its memory with --micro-batch";
  return "its logits are resharded, used elsewhere, or changed by more than a "
         "scale and a cap; "
         "let the loss read the linear layer's result" +
         otherwise;
}

/// Returns a further sentence for a head of which a rank has `width` classes.
std::string adviceOnWidth(int64_t width, int64_t classes) {
  return llvm::formatv(
             ". Tensor cores are slow on its {0} classes; pad them to "
             "a multiple of {1}",
             width, kAlignedWidth)
             .str() +
         (width < classes
              ? " in each shard"
              : ", such as " +
                    std::to_string(llvm::alignTo(classes, kAlignedWidth)));
}

/// Returns what users call the layer, and the advice.
std::pair<std::string, std::string>
explainLayer(const UnfusedLayer &layer, StringRef obstacle,
             const PipelineOptions &options) {
  switch (layer.kind) {
  case UnfusedLayer::Kind::attention:
    return {"attention", adviceOnAttention(obstacle, options)};
  case UnfusedLayer::Kind::head:
    return {"loss head", adviceOnHead(layer, options)};
  case UnfusedLayer::Kind::unrolledNode:
    if (std::string advice = adviceOnOptions(options, nn::kRecurrentRewrite);
        !advice.empty())
      return {"recurrence", advice};
    return {"recurrence", "its node is unrolled step by step, as is every Scan "
                          "and Loop; use an LSTM, GRU or RNN "
                          "with PyTorch's activations and options, or a "
                          "LinearAttention with one decay for each head"};
  case UnfusedLayer::Kind::steps:
    return {"recurrence",
            "it was exported step by step; export it as one LSTM, GRU, RNN or "
            "LinearAttention node, or use shorter samples"};
  case UnfusedLayer::Kind::chunks:
    return {"recurrence", "it was exported chunk by chunk; partita-torch "
                          "export writes the gated delta rule and "
                          "Mamba 2's scan as one node, and --recompute saves "
                          "the memory of others"};
  }
  llvm_unreachable("all kinds are handled");
}

//===----------------------------------------------------------------------===//
// What it costs
//===----------------------------------------------------------------------===//

/// The temporaries that some launches write, each until it is last read. Views
/// are buffers of their own, so a tensor is known by its offset.
class LiveTemporaries {
public:
  void run(const spmd::FragmentRun &fragment, spmd::LaunchOp launch,
           bool counts) {
    ++now;
    for (Value input : launch.getInputs())
      if (auto buffer = input.getDefiningOp<spmd::BufferOp>())
        if (auto found = open.find(fragment.offsetOf(buffer));
            found != open.end())
          lives[found->second].end = now;
    for (Value output : launch.getOutputs()) {
      auto buffer = output.getDefiningOp<spmd::BufferOp>();
      if (!buffer || buffer.getPurpose() != spmd::Purpose::temporary)
        continue;
      const int64_t offset = fragment.offsetOf(buffer);
      // A launch that works in place needs the bytes only once.
      if (auto old = open.extract(offset))
        lives[old.mapped()].end = std::min(lives[old.mapped()].end, now - 1);
      if (counts) {
        open[offset] = lives.size();
        lives.push_back({now, now, spmd::bufferBytes(output)});
      }
    }
  }

  int64_t peakBytes() const {
    std::vector<int64_t> changes(now + 2);
    for (const Life &life : lives) {
      changes[life.begin] += life.bytes;
      changes[life.end + 1] -= life.bytes;
    }
    int64_t peak = 0, live = 0;
    for (int64_t change : changes)
      peak = std::max(peak, live += change);
    return peak;
  }

private:
  struct Life {
    int64_t begin, end, bytes;
  };
  std::vector<Life> lives;
  std::map<int64_t, size_t> open;
  int64_t now = 0;
};

using LaunchFilter = function_ref<bool(spmd::LaunchOp)>;

struct StepShares {
  double time = 0, memory = 0;

  /// Raises the shares to those that some launches have in a rank class.
  void cover(spmd::ClassOp rankClass, const cost::DeviceKind &device,
             LaunchFilter counts) {
    func::FuncOp step = rankClass.getFunction(spmd::Phase::step);
    if (!step)
      return;
    double all = 0, own = 0;
    LiveTemporaries temporaries;
    for (const spmd::FragmentRun &run : spmd::unroll(step, /*mostTrips=*/1))
      for (Operation *action : run.actions)
        if (auto launch = dyn_cast<spmd::LaunchOp>(action)) {
          const double seconds =
              double(run.times) *
              cost::launchSeconds(cost::launchShapeOf(launch), device);
          const bool isOwn = counts(launch);
          all += seconds;
          own += isOwn ? seconds : 0;
          temporaries.run(run, launch, isOwn);
        }
    if (own == 0)
      return;
    time = std::max(time, own / all);
    memory =
        std::max(memory, double(temporaries.peakBytes()) /
                             double(rankClass.getArenaBytes().value_or(1)));
  }
};

/// Returns the matmul that stores a head's largest logits. There is none if the
/// head has been fused, or if they are so small that fusing would gain nothing.
spmd::LaunchOp matmulOfLogits(ModuleOp module, LaunchFilter isOfHead) {
  spmd::LaunchOp logits;
  int64_t least = FuseLossOptions().minBytes / int64_t(sizeof(float));
  for (auto rankClass : module.getOps<spmd::ClassOp>())
    if (func::FuncOp step = rankClass.getFunction(spmd::Phase::step))
      for (auto launch : spmd::actionsOf<spmd::LaunchOp>(step)) {
        if (launch.getKernel() != nn::MatmulOp::getOperationName() ||
            launch.getSection() == spmd::Section::backward || !isOfHead(launch))
          continue;
        auto type = cast<ShapedType>(launch.getOutputs().front().getType());
        if (type.getNumElements() >= least) {
          logits = launch;
          least = type.getNumElements();
        }
      }
  return logits;
}

} // namespace

std::string SlowPaths::Path::sentence(StringRef cost) const {
  return llvm::formatv(
      "{0} x {1}, such as '{2}', runs as separate operations and {3}: {4}",
      layers, kind, node, cost, advice);
}

void SlowPaths::noteObstacle(StringRef kind, StringRef node,
                             StringRef obstacle) {
  if (kind != simplify::kLimitedMask && kind != simplify::kLimitedLookUp) {
    obstacles[node] = obstacle.str();
    return;
  }
  auto path = llvm::find_if(
      limited, [&](const Path &each) { return each.kind == kind; });
  if (path == limited.end())
    path = limited.insert(path, {kind.str(), node.str(), obstacle.str()});
  ++path->layers;
}

std::vector<std::string> SlowPaths::describeLimited() const {
  std::vector<std::string> sentences;
  for (const Path &path : limited)
    sentences.push_back(
        llvm::formatv("{0} x {1}, such as '{2}', is not simplified: {3}",
                      path.layers, path.kind, path.node, path.advice));
  return sentences;
}

void SlowPaths::find(ModuleOp module, const PipelineOptions &options) {
  auto step = module.lookupSymbol<func::FuncOp>("step");
  if (!step || step.empty())
    return;
  for (const UnfusedLayer &layer : findUnfusedLayers(step.front())) {
    Path found;
    found.node = spmd::locationName(layer.anchor->getLoc());
    std::tie(found.kind, found.advice) =
        explainLayer(layer, obstacles.lookup(found.node), options);
    if (layer.kind == UnfusedLayer::Kind::head)
      found.classes = nn::shapeOf(layer.anchor->getResult(0)).back();
    auto path = llvm::find_if(paths, [&](const Path &each) {
      return each.kind == found.kind && each.advice == found.advice;
    });
    if (path == paths.end())
      path = paths.insert(path, std::move(found));
    ++path->layers;
    for (Operation *op : layer.ops) {
      for (StringRef node : spmd::nodeNames(op->getLoc()))
        pathOfNode[node] = path - paths.begin();
      if (!llvm::all_of(op->getUsers(), nn::isForward))
        path->savedBytes += nn::byteSize(nn::tensorType(op->getResult(0)));
    }
  }
}

std::vector<std::string>
SlowPaths::describe(ModuleOp module, const cost::DeviceKind &device) const {
  std::vector<std::string> sentences = describeLimited();
  for (size_t i = 0; i < paths.size(); ++i) {
    Path path = paths[i];
    // Gradients and recomputed operations have the nodes of their originals.
    auto isOwn = [&](spmd::LaunchOp launch) {
      return llvm::any_of(
          spmd::nodeNames(launch.getLoc()), [&](StringRef node) {
            auto found = pathOfNode.find(node);
            return found != pathOfNode.end() && found->second == i;
          });
    };
    if (path.classes > 0) {
      spmd::LaunchOp logits = matmulOfLogits(module, isOwn);
      if (!logits)
        continue;
      const cost::LaunchShape shape = cost::launchShapeOf(logits);
      const auto width = int64_t(shape.operand(nn::kResult).dim(-1));
      if (width < path.classes)
        path.advice = "the plan shards its classes; split it by the batch, or "
                      "save its memory with --micro-batch";
      if (width % kAlignedWidth != 0 && cost::tensorSpeedup(shape, device) > 1)
        path.advice += adviceOnWidth(width, path.classes);
    }
    StepShares shares;
    for (auto rankClass : module.getOps<spmd::ClassOp>())
      shares.cover(rankClass, device, isOwn);
    if (std::max(shares.time, shares.memory) > kNotableShare)
      sentences.push_back(path.sentence(
          llvm::formatv("takes {0:F0} % of the step (simulated on {1}) and "
                        "{2:F0} % of memory",
                        100 * shares.time, device.name, 100 * shares.memory)
              .str()));
  }
  return sentences;
}

std::vector<std::string>
SlowPaths::describeSaved(const cost::DeviceKind &device) const {
  std::vector<std::string> sentences = describeLimited();
  // Only a schedule tells whether a head is fused.
  for (const Path &path : paths)
    if (path.classes == 0 &&
        double(path.savedBytes) > kNotableShare * device.memory)
      sentences.push_back(path.sentence("keeps " +
                                        formatBytes(double(path.savedBytes)) +
                                        " of a batch for the backward pass"));
  return sentences;
}

std::string describeHugeConvolution(ModuleOp module) {
  spmd::LaunchOp largest;
  int64_t most = INT32_MAX;
  module.walk([&](spmd::LaunchOp launch) {
    if (!launch.getKernel().starts_with("nn.conv"))
      return;
    for (Value buffer : launch->getOperands())
      if (int64_t count = cast<ShapedType>(buffer.getType()).getNumElements();
          count > most) {
        most = count;
        largest = launch;
      }
  });
  if (!largest)
    return "";
  return llvm::formatv(
      "the convolution '{0}' has {1:N} elements on one GPU, and is computed in "
      "tiles of less than 2^31; a smaller --micro-batch or a domain split over "
      "more GPUs avoids that",
      spmd::locationName(largest.getLoc()), most);
}

} // namespace partita::advice
