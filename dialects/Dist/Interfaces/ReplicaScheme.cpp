//===- ReplicaScheme.cpp - The sync scheme of replicas --------------------===//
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

struct ReplicaScheme final : SyncScheme {
  LogicalResult verify(const PlanSettings &settings,
                       MLIRContext *context) const override {
    if (!settings.gossip && settings.mixEvery != 0)
      return optionError(context)
             << "--mix-every needs --sync gossip or --sync diloco";
    if (StringRef flag = settings.outer.firstFlag();
        !flag.empty() && settings.mixing().mixesInStep)
      return optionError(context)
             << flag << " needs --sync diloco or --allow diloco";
    if (settings.mixEvery < 0 || settings.mixEvery > GossipAttr::kMostPhases)
      return optionError(context)
             << "--mix-every: found " << settings.mixEvery << ", expected 1 to "
             << GossipAttr::kMostPhases;
    if (settings.gossip && settings.extraRanks() > 0)
      return optionError(context)
             << settings.gossip->method->flag()
             << " has no parameter servers; leave out --servers";
    if (settings.outer.delay > settings.period())
      return optionError(context)
             << "--mix-delay: found " << *settings.outer.delay
             << ", expected at most the " << settings.period()
             << " steps of --mix-every, as a mix must end before the next";
    return success();
  }

  llvm::Error checkPipeline(const PlanSettings &settings) const override {
    if (!settings.gossip)
      return llvm::Error::success();
    return needEqualWidths(settings, settings.gossip->method->flag());
  }

  LogicalResult write(const PlanSettings &settings,
                      ModuleOp module) const override {
    if (!settings.gossip)
      return success();
    if (auto option = module->getAttrOfType<StringAttr>(kSmallStateAttr);
        option && settings.averagesState())
      return optionError(module.getContext())
             << "--sync gossip averages weights and moments in fp32, and does "
                "not work with "
             << option.getValue()
             << "; leave out one of the two, or use --sync diloco";
    for (auto variable : module.getOps<nn::VariableOp>())
      if (auto name = variable->getAttrOfType<StringAttr>(nn::kWrittenAttr))
        return optionError(module.getContext())
               << settings.gossip->method->flag() << " cannot keep '"
               << name.getValue()
               << "', which the step writes from one model and the whole "
                  "batch; choose an exact sync method";
    return formReplicas(module, settings);
  }

  void read(ModuleOp module, PlanSettings &settings) const override {
    auto replicas = GossipAttr::of(module);
    if (!replicas)
      return;
    const MixingMethod &method = MixingMethod::of(replicas);
    settings.gossip = GossipChoice{replicas.getTopology(), &method,
                                   replicas.getNumReplicas() == 1};
    settings.mixEvery = replicas.getEvery();
    method.read(replicas, settings);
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
        gridOf(module).getNumRanks() > 1 && !hasShardedReplicas(module))
      return optionError(module.getContext())
             << "--zero shards inside a replica, and under this "
             << MixingMethod::of(GossipAttr::of(module)).title
             << " each has one rank; give --zero-group N";
    if (settings.gossip && !settings.gossip->isSolo)
      warnOfSingleRanks(module, settings.gossip->method->flag());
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

const SyncScheme &replicaScheme() {
  static const ReplicaScheme scheme;
  return scheme;
}

} // namespace partita::dist
