//===- Gossip.h - Who averages with whom ------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Decentralized training (Wang et al., ICLR'25). In each round the replicas
// fall into groups that take their mean, so every mixing matrix is doubly
// stochastic. The rounds repeat, and together they connect all replicas. A
// replica whose partner does not exist sits the round out, so any number of
// them works.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_IR_GOSSIP_H
#define PARTITA_DIALECTS_DIST_IR_GOSSIP_H

#include "dialects/Dist/IR/DistDialect.h"
#include "mlir/IR/BuiltinOps.h"
#include <vector>

namespace partita::dist {

/// For each replica the first replica of its group.
using MixingRound = std::vector<int64_t>;

/// One period. `nodes` counts the replicas of each node.
std::vector<MixingRound> mixingRounds(Topology topology,
                                      llvm::ArrayRef<int64_t> nodes);
inline std::vector<MixingRound> mixingRounds(GossipAttr gossip) {
  return mixingRounds(gossip.getTopology(), gossip.getNodes());
}

/// The number of a rank's replica: row-major over the axes, in grid order.
int64_t replicaOf(GossipAttr gossip, GridAttr grid, int64_t rank);

/// Returns those of `axes` that lie inside a replica, or all of them if
/// `gossip` is null.
template <typename Range>
auto insideReplica(GossipAttr gossip, const Range &axes) {
  auto inside = llvm::to_vector(axes);
  if (gossip)
    llvm::erase_if(inside, [&](auto axis) { return gossip.hasAxis(axis); });
  return inside;
}

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_IR_GOSSIP_H
