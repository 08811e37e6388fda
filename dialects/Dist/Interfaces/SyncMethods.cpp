//===- SyncMethods.cpp - The sync methods ---------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// SyncMethods.h compares the methods. This file has their classes first, then
// their registry, and then Poseidon's rule for choosing between two of them.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/Dist/IR/Servers.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/NNOps.h"

using namespace mlir;

namespace partita::dist {

std::string SyncDefinition::whyIllegal(const SyncSite &site) const {
  std::string why = whyIllegalIn(site.update->getParentOfType<ModuleOp>());
  return why.empty() ? whyIllegalAt(site) : why;
}

std::optional<SyncWork> SyncDefinition::work(const SyncSizes &sizes) const {
  Placements placed = placements(/*hasServers=*/false);
  SyncWork work;
  work.collectives.append(
      placed.shardsGradient() ? sizes.microSteps : 1,
      {placed.reduction(), sizes.gradientBytes * sizes.wireShare});
  double gathered =
      sizes.gradientBytes / (sizes.hasCopy && zeroStageOf(method) > 0 ? 2 : 1);
  if (placed.shardsValue())
    work.collectives.append(2 * sizes.microSteps,
                            {spmd::Collective::all_gather, gathered});
  if (placed.gathersValue())
    work.collectives.push_back({spmd::Collective::all_gather, gathered});
  if (placed.shardsUpdate())
    work.updateShare = 1 / double(sizes.ranks);
  return work;
}

namespace {

/// Refuses for a function the methods that shard the update.
std::string whyNoUpdateIn(Operation *module) {
  return nn::compilesToFunction(module)
             ? "a function has no update to shard; use all_reduce or "
               "factor_broadcast, and --weights-layout rows to shard the "
               "weights"
             : "";
}

struct AllReduce : SyncDefinition {
  AllReduce()
      : SyncDefinition(SyncMethod::all_reduce,
                       "every rank gets the sum and updates") {}

  bool takesAlgorithm() const override { return true; }
};

/// The parameter server of Li et al., OSDI'14. As in Poseidon, a shard may span
/// several layers.
struct ParameterServer : SyncDefinition {
  ParameterServer()
      : SyncDefinition(SyncMethod::parameter_server,
                       "the owner of a shard updates it, the others fetch it") {
  }

  /// If updates must wait for the last gradient, fetching the new values cannot
  /// overlap computation, so the search skips this method.
  bool isSearched(Operation *module) const override {
    return !needsGradientNorm(module) && whyIllegalIn(module).empty();
  }
  std::string whyIllegalIn(Operation *module) const override {
    return whyNoUpdateIn(module);
  }

  Placements placements(bool hasServers) const override {
    if (hasServers)
      return {Holders::replicated, Holders::servers, Holders::servers};
    return {Holders::replicated, Holders::replicated, Holders::sharded};
  }
};

/// ZeRO (Rajbhandari et al., SC'20). The search chooses one stage for the whole
/// model, and not for each parameter, so isSearched is false.
struct Zero : SyncDefinition {
  Zero(int stage, StringRef summary)
      : SyncDefinition(methodOfZeroStage(stage), summary), stage(stage) {}

  bool isSearched(Operation *) const override { return false; }
  bool shardsReplicas() const override { return true; }
  std::string whyIllegalIn(Operation *module) const override {
    return whyNoUpdateIn(module);
  }

  Placements placements(bool) const override {
    auto from = [&](int first) {
      return stage >= first ? Holders::sharded : Holders::replicated;
    };
    return {from(3), from(2), from(1)};
  }

  const int stage;
};

/// A gradient that is a single matmul which sums over the samples.
struct Product {
  Operation *matmul = nullptr;
  /// The matmul, and the reshapes, transposes and sums over the samples between
  /// it and the update. The last operation comes first.
  SmallVector<Operation *> chain;
};

constexpr const char *kSumOfSamples =
    "its gradient is a sum over the samples, not a product of two factors";

/// Traces the gradient of `update` back to a single matmul. If there is none,
/// returns nothing and sets `why` to a reason for the user.
std::optional<Product> findProduct(Operation *update, std::string &why) {
  Product product;
  Value value = update->getOperand(0);
  while (true) {
    Operation *op = value.getDefiningOp();
    bool isSummed = llvm::any_of(
        product.chain, [](Operation *each) { return isa<nn::ReduceOp>(each); });
    if (!op) {
      why = isSummed ? kSumOfSamples : "its gradient is an input of the step";
      return std::nullopt;
    }
    // A bias ends up here: its gradient sums a tensor that the gradient of the
    // layer's weight reads too.
    if (!value.hasOneUse()) {
      why = isSummed ? kSumOfSamples
                     : "its gradient is used for more than its update";
      return std::nullopt;
    }
    product.chain.push_back(op);
    if (isa<nn::MatmulOp>(op)) {
      product.matmul = op;
      return product;
    }
    auto reduce = dyn_cast<nn::ReduceOp>(op);
    bool isSum =
        reduce && reduce.getKind() == nn::ReduceKind::sum && !reduce.getLocal();
    if (isSum || isa<nn::ReshapeOp, nn::TransposeOp>(op)) {
      value = op->getOperand(0);
      continue;
    }
    StringRef name = op->getName().stripDialect();
    if (isSummed)
      why = kSumOfSamples;
    else if (name.starts_with("conv"))
      why = "the gradient of a convolution's filter is no plain product: every "
            "place of the image adds to it";
    else if (name == "scatter_add")
      why = "the gradient of a table adds rows where samples looked them up, "
            "it is no product of two factors";
    else if (isa<nn::AddOp>(op))
      why =
          "the parameter is used at several places, and its gradient is a sum "
          "of several products";
    else
      why = "its gradient is made by " + op->getName().getStringRef().str() +
            ", not by one product over samples";
    return std::nullopt;
  }
}

/// Returns the `split` of `op` with `axes` removed from all dimensions.
SplitAttr without(GridAttr grid, Operation *op, SplitAttr split,
                  ArrayRef<StringAttr> axes) {
  nn::IterationSpace space = cast<nn::PartitionableOp>(op).getIterationSpace();
  SmallVector<DimCut> cuts(space.dims.size());
  for (auto [i, dim] : llvm::enumerate(space.dims)) {
    cuts[i] = cutOf(grid, split, dim.name);
    size_t before = cuts[i].axes.size();
    llvm::erase_if(cuts[i].axes, [&](int axis) {
      return llvm::is_contained(axes, grid.getAxes()[axis]);
    });
    // A table of ranges no longer fits once there are fewer parts.
    if (cuts[i].axes.size() != before)
      cuts[i].ranges.clear();
    if (cuts[i].axes.empty())
      cuts[i] = DimCut();
  }
  return makeSplit(op->getContext(), grid, space, cuts);
}

/// Sufficient factor broadcasting (Xie et al., UAI'16). It needs no collective
/// of its own. `rewrite` stops sharding the gradient's matmul over the samples,
/// so its operands are gathered like any resharded tensor, and nothing is left
/// to reduce.
struct FactorBroadcast : SyncDefinition {
  FactorBroadcast()
      : SyncDefinition(
            SyncMethod::factor_broadcast,
            "ranks all-gather the two factors of a dense layer's gradient") {}

  std::string whyIllegalIn(Operation *module) const override {
    if (!module->hasAttr(kMicroBatchAttr))
      return "";
    return "with micro-batches the factors would be sent in every micro-step; "
           "use all_reduce or parameter_server, or leave out " +
           std::string(PipelineAttr::of(module) ? "--pipeline and " : "") +
           "--micro-batch";
  }

  std::string whyIllegalAt(const SyncSite &site) const override {
    std::string why;
    std::optional<Product> product = findProduct(site.update, why);
    if (!product)
      return why;
    auto split = product->matmul->getAttrOfType<SplitAttr>(kSplitAttr);
    for (StringAttr axis : site.axes)
      if (!split || llvm::none_of(split.getAxes(), [&](ArrayAttr axes) {
            return llvm::is_contained(axes, axis);
          }))
        return "the product that is its gradient is not split over axis '" +
               axis.str() + "'";
    return "";
  }

  bool reducesGradient() const override { return false; }

  std::optional<SyncWork> work(const SyncSizes &sizes) const override {
    if (sizes.ranks < 2 || sizes.factorBytes.empty())
      return std::nullopt;
    SyncWork work;
    for (double bytes : sizes.factorBytes)
      work.collectives.push_back(
          {spmd::Collective::all_gather, bytes * double(sizes.ranks)});
    work.extraMatmuls = double(sizes.ranks - 1);
    return work;
  }

  void rewrite(const SyncSite &site) const override {
    std::string why;
    Product product = *findProduct(site.update, why);
    for (Operation *op : product.chain) {
      if (auto split = cast_or_null<SplitAttr>(op->removeAttr(kSplitAttr)))
        if (SplitAttr left = without(gridOf(op), op, split, site.axes))
          op->setAttr(kSplitAttr, left);
      op->setAttr(kFactorsAttr, UnitAttr::get(op->getContext()));
    }
  }
};

} // namespace

ArrayRef<const SyncDefinition *> syncDefinitions() {
  static const AllReduce allReduce;
  static const ParameterServer parameterServer;
  static const FactorBroadcast factorBroadcast;
  static const Zero zero1(1, "ranks shard the optimizer state"),
      zero2(2, "ranks shard optimizer state and gradients"),
      zero3(3, "ranks shard optimizer state, gradients and parameters");
  static const SyncDefinition *const all[] = {
      &allReduce, &parameterServer, &factorBroadcast, &zero1, &zero2, &zero3};
  static_assert(std::size(all) == getMaxEnumValForSyncMethod() + 1,
                "every SyncMethod needs a definition");
  return all;
}

const SyncDefinition &definitionOf(SyncMethod method) {
  return *syncDefinitions()[size_t(method)];
}

Placements placementsOf(SyncAttr sync, bool hasServers) {
  return sync ? definitionOf(sync.getMethod()).placements(hasServers)
              : Placements();
}

constexpr SyncMethod kZeroStages[] = {SyncMethod::all_reduce, SyncMethod::zero1,
                                      SyncMethod::zero2, SyncMethod::zero3};

SyncMethod methodOfZeroStage(int stage) { return kZeroStages[stage]; }

int zeroStageOf(SyncMethod method) {
  const SyncMethod *found = llvm::find(kZeroStages, method);
  return found == std::end(kZeroStages) ? 0 : int(found - kZeroStages);
}

bool syncsInMicroSteps(Operation *module) {
  return llvm::any_of(module->getRegion(0).getOps(), [](Operation &op) {
    return placementsOf(op.getAttrOfType<SyncAttr>(kSyncAttr)).shardsGradient();
  });
}

bool prefersFactors(int64_t m, int64_t n, int64_t samples, int64_t ranks,
                    double serverLoad) {
  // Both sides of the rule are multiplied by P1 / 2, so that the rounding of a
  // division cannot decide a tie.
  double factors = double(samples) * double(ranks - 1) * double(m + n);
  double copies = serverLoad > 0 ? double(ranks) * std::max(1.0, serverLoad)
                                 : 2 * double(ranks - 1);
  return ranks > 1 && factors <= double(m) * double(n) * copies;
}

Operation *gradientMatmulOf(Operation *update) {
  std::string why;
  return findProduct(update, why).value_or(Product()).matmul;
}

SyncMethod chooseAsPoseidon(const SyncSite &site) {
  // Workers that are their own servers send what an all-reduce does.
  const SyncMethod reducing = nn::compilesToFunction(site.update)
                                  ? SyncMethod::all_reduce
                                  : SyncMethod::parameter_server;
  if (!FactorBroadcast().whyIllegal(site).empty())
    return reducing;
  auto matmul = cast<nn::PartitionableOp>(gradientMatmulOf(site.update));
  auto split = matmul->getAttrOfType<SplitAttr>(kSplitAttr);
  GridAttr grid = gridOf(matmul);
  nn::IterationSpace space = matmul.getIterationSpace();
  int64_t m = 1, n = 1, samples = 1;
  for (const nn::IterationDim &dim : space.dims) {
    // If other axes shard this dimension, use the size of its largest shard.
    int64_t shards = 1;
    for (Attribute axis : split.getAxesOf(dim.name))
      if (!llvm::is_contained(site.axes, axis))
        shards *= grid.getAxisSize(cast<StringAttr>(axis));
    (dim.name == "m"   ? m
     : dim.name == "n" ? n
                       : samples) *= (dim.size + shards - 1) / shards;
  }
  // Take the worst case: the first server serves the most groups of workers,
  // and the last group has the fewest servers.
  int64_t servers = serversOf(matmul->getParentOfType<ModuleOp>());
  ServerGroups groups(grid, site.axes, servers);
  double load = servers == 0
                    ? 0
                    : double(groups.numWorkers() * groups.numServed(0)) /
                          double(groups.numServers(groups.numGroups() - 1));
  return prefersFactors(m, n, samples, groups.numWorkers(), load)
             ? SyncMethod::factor_broadcast
             : reducing;
}

bool needsGradientNorm(Operation *module) {
  return module->hasAttr(kLossScaleAttr) || module->hasAttr(kClipNormAttr) ||
         module->hasAttr(kDirectedAttr);
}

} // namespace partita::dist
