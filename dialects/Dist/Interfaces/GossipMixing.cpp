//===- GossipMixing.cpp - Replicas that average with neighbors ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/MixingMethod.h"
#include "dialects/Dist/Interfaces/PlanSettings.h"

using namespace mlir;

namespace partita::dist {

namespace {

struct GossipMixing final : MixingMethod {
  GossipMixing() : MixingMethod({"gossip", "gossip"}) {}

  std::string printForFlag(const GossipChoice &choice) const override {
    return choice.topology ? "gossip:" + printForPlan(choice) : "gossip";
  }

  std::string printForPlan(const GossipChoice &choice) const override {
    return choice.topology ? stringifyEnum(*choice.topology).str() : "auto";
  }

  GossipAttr makeAttr(const PlanSettings &settings, ArrayAttr axes,
                      DenseI64ArrayAttr nodes) const override {
    ArrayRef<int64_t> counts = nodes;
    bool hasLevels = counts.size() > 1 && *llvm::max_element(counts) > 1;
    return GossipAttr::get(axes.getContext(),
                           settings.gossip->topology.value_or(
                               hasLevels ? Topology::aer : Topology::exp),
                           axes, nodes, settings.period(), /*outer=*/{});
  }

  Flags flagsOf(GossipAttr replicas) const override {
    return {{"--sync",
             "gossip (" + stringifyEnum(replicas.getTopology()).str() + ")"}};
  }

  /// All replicas have the same weight.
  GradientFactor gradientFactor(GossipAttr replicas, int64_t) const override {
    return {kReplicasVariable.str(), double(replicas.getNumReplicas())};
  }

  bool isLocalized(ModuleOp module) const override {
    return module.lookupSymbol(kReplicasVariable) != nullptr;
  }
};

} // namespace

const MixingMethod &MixingMethod::gossip() {
  static const GossipMixing method;
  return method;
}

} // namespace partita::dist
