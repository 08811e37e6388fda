//===- GossipScheme.cpp - Replicas that average with a few peers ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/Replicas.h"
#include "dialects/Dist/Interfaces/SyncSchemes.h"
#include "dialects/NN/IR/NNOps.h"

using namespace mlir;

namespace partita::dist {

/// True if there are replicas, and each has several ranks.
static bool hasShardedReplicas(ModuleOp module) {
  auto replicas = GossipAttr::of(module);
  return replicas && replicas.getNumReplicas() < gridOf(module).getNumRanks();
}

namespace {

struct GossipScheme final : SyncScheme {
  LogicalResult verify(const PlanSettings &settings,
                       MLIRContext *context) const override {
    if (!settings.gossip && settings.mixEvery != 0)
      return optionError(context) << "--mix-every needs --sync gossip";
    if (settings.mixEvery < 0 || settings.mixEvery > GossipAttr::kMostPhases)
      return optionError(context)
             << "--mix-every: found " << settings.mixEvery << ", expected 1 to "
             << GossipAttr::kMostPhases;
    if (settings.gossip && settings.extraRanks() > 0)
      return optionError(context)
             << "--sync gossip has no parameter servers; leave out --servers";
    return success();
  }

  llvm::Error checkPipeline(const PlanSettings &settings) const override {
    if (!settings.gossip)
      return llvm::Error::success();
    return needEqualWidths(settings, "--sync gossip");
  }

  LogicalResult write(const PlanSettings &settings,
                      ModuleOp module) const override {
    if (!settings.gossip)
      return success();
    if (auto option = module->getAttrOfType<StringAttr>(kSmallStateAttr))
      return optionError(module.getContext())
             << "--sync gossip averages weights and moments in fp32, and does "
                "not work with "
             << option.getValue() << "; leave out one of the two";
    return formReplicas(module, settings.gossip->topology,
                        std::max<int64_t>(settings.mixEvery, 1));
  }

  void read(ModuleOp module, PlanSettings &settings) const override {
    if (auto replicas = GossipAttr::of(module)) {
      settings.gossip = GossipChoice{replicas.getTopology()};
      settings.mixEvery = replicas.getEvery();
    }
  }

  /// The ranks of a replica send its parameters once, a shard each.
  std::optional<SyncMethod> defaultMethod(const PlanSettings &settings,
                                          ModuleOp module) const override {
    if (settings.zero || !hasShardedReplicas(module))
      return std::nullopt;
    return SyncMethod::zero1;
  }

  LogicalResult verifyEffect(const PlanSettings &settings,
                             ModuleOp module) const override {
    if (settings.zeroStage() > 0 && GossipAttr::of(module) &&
        !hasShardedReplicas(module))
      return optionError(module.getContext())
             << "--zero shards inside a replica, and under this gossip each "
                "has one rank; give --zero-group N";
    if (settings.gossip)
      warnOfSingleRanks(module, "--sync gossip");
    return success();
  }

  /// A replica's loss and statistics count its own share of the samples.
  void divideRanks(const RankDivision &ranks) const override {
    auto gossip = GossipAttr::of(ranks.module);
    if (!gossip)
      return;
    for (func::FuncOp function : ranks.functions)
      for (BlockArgument input : function.getArguments()) {
        std::optional<int> dim = nn::batchDimOf(input);
        auto layout = nn::attrOf<LayoutAttr>(input, kLayoutAttr);
        if (dim && layout)
          ranks.separate(
              ranks.grid.findAxes(gossip.getAxes()), [&](int64_t rank) {
                return fractionOfReplica(gossip, ranks.grid, layout,
                                         nn::tensorType(input), *dim, rank);
              });
      }
    if (auto steps = MicroStepsAttr::of(ranks.module))
      ranks.separate(ranks.allAxes(), [&](int64_t rank) {
        return fractionOfReplica(gossip, ranks.grid, steps, rank);
      });
  }
};

} // namespace

const SyncScheme &gossipScheme() {
  static const GossipScheme scheme;
  return scheme;
}

} // namespace partita::dist
