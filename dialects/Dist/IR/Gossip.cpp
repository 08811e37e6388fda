//===- Gossip.cpp - Who averages with whom --------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Gossip.h"
#include "dialects/Dist/IR/Shards.h"
#include <numeric>

using namespace mlir;

namespace partita::dist {

static int64_t sumOf(ArrayRef<int64_t> nodes) {
  return std::accumulate(nodes.begin(), nodes.end(), int64_t(0));
}

LogicalResult GossipAttr::verify(function_ref<InFlightDiagnostic()> emitError,
                                 Topology topology, ArrayAttr axes,
                                 DenseI64ArrayAttr nodes, int64_t every,
                                 OuterStepAttr outer) {
  // C1
  if ((axes.empty() && !outer) ||
      !llvm::all_of(axes, llvm::IsaPred<StringAttr>))
    return emitError() << "gossip needs the names of axes, found " << axes;
  // C2
  if (nodes.empty() || *llvm::min_element(nodes.asArrayRef()) < 1 ||
      *llvm::max_element(nodes.asArrayRef()) > INT32_MAX)
    return emitError() << "gossip needs nodes with replicas, found " << nodes;
  // C3
  if (every < 1 || every > kMostPhases)
    return emitError() << "every is " << every << ", expected 1 to "
                       << kMostPhases;
  if (!outer)
    return success();
  // C4
  if (topology != Topology::complete || outer.getDelay() > every)
    return emitError() << "an outer step needs the topology complete, and a "
                          "delay of at most "
                       << every;
  if (DenseI64ArrayAttr samples = outer.getSamples();
      samples && (samples.size() != sumOf(nodes) ||
                  *llvm::min_element(samples.asArrayRef()) < 0 ||
                  *llvm::max_element(samples.asArrayRef()) > INT32_MAX))
    return emitError() << "found the samples " << samples
                       << ", expected a count for each of the " << sumOf(nodes)
                       << " replicas";
  return success();
}

GossipAttr GossipAttr::of(Operation *op) {
  if (!llvm::isa<ModuleOp>(op))
    op = op->getParentOfType<ModuleOp>();
  return op ? op->getAttrOfType<GossipAttr>(kKey) : GossipAttr();
}

int64_t GossipAttr::getNumReplicas() const { return sumOf(getNodes()); }

/// Nodes pair up as the corners of a hypercube. Half of the pairs average
/// together while the other nodes keep to themselves, then the halves swap, so
/// that a node's port carries half as much.
static std::vector<MixingRound> alternatingRounds(ArrayRef<int64_t> nodes) {
  std::vector<int64_t> firsts;
  MixingRound apart;
  for (int64_t replicas : nodes) {
    firsts.push_back(int64_t(apart.size()));
    apart.insert(apart.end(), replicas, firsts.back());
  }
  if (nodes.size() == 1)
    return {apart};
  std::vector<MixingRound> rounds;
  size_t pairs = 0;
  for (size_t bit = 1; bit < nodes.size(); bit *= 2) {
    rounds.insert(rounds.end(), 2, apart);
    for (size_t node = bit; node < nodes.size(); ++node)
      if (node & bit)
        std::fill_n(rounds[rounds.size() - 1 - pairs++ % 2].begin() +
                        firsts[node],
                    nodes[node], firsts[node ^ bit]);
  }
  return rounds;
}

std::vector<MixingRound> mixingRounds(Topology topology,
                                      ArrayRef<int64_t> nodes) {
  if (topology == Topology::aer)
    return alternatingRounds(nodes);
  int64_t replicas = sumOf(nodes);
  std::vector<MixingRound> rounds;
  auto add = [&](auto firstOf) {
    llvm::append_range(rounds.emplace_back(),
                       llvm::map_range(llvm::seq(replicas), firstOf));
  };
  if (topology == Topology::complete || replicas <= 2) {
    add([](int64_t) { return int64_t(0); });
  } else if (topology == Topology::ring) {
    add([](int64_t i) { return i & ~int64_t(1); });
    add([&](int64_t i) {
      bool closes = i == 0 || (i == replicas - 1 && i % 2 == 1);
      return closes ? 0 : (i - 1) | 1;
    });
  } else {
    for (int64_t bit = 1; bit < replicas; bit *= 2)
      add([&](int64_t i) { return i & ~bit; });
  }
  return rounds;
}

SmallVector<StringAttr> synchronousAxes(Operation *op,
                                        ArrayRef<StringAttr> axes) {
  return insideReplica(GossipAttr::of(op), axes);
}

int64_t replicaOf(GossipAttr gossip, GridAttr grid, int64_t rank) {
  std::vector<int> axes = grid.findAxes(gossip.getAxes());
  llvm::sort(axes);
  return grid.getPlaceAlong(axes, rank);
}

} // namespace partita::dist
