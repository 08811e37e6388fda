//===- Replicas.h - The replicas of a program that gossips ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each replica has its own copy of all variables, sharded over its ranks in the
// same way. A program that does not gossip is one replica.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_BASE_REPLICAS_H
#define PARTITA_RUNTIME_BASE_REPLICAS_H

#include "partita/program.h"

namespace partita {

int countReplicas(const Program &program);

int replicaOf(const Program &program, int rank);

/// Returns the workers of a replica in ascending order. Those at the same place
/// in all replicas are counterparts.
std::vector<int> ranksOfReplica(const Program &program, int replica);

/// Returns the ranks that train one model with `rank`: its replica, and any
/// servers.
std::vector<int> ranksOfModel(const Program &program, int rank);

/// True for DiLoCo, whose replicas keep their own state at their sites.
inline bool hasOuterStep(const Program &program) {
  return program.gossip && program.gossip->outer;
}

/// The number of replicas whose state rank 0 saves, from the first one on.
inline int countSavedReplicas(const Program &program) {
  return hasOuterStep(program) ? 1 : countReplicas(program);
}

/// Replicas wait for each other once in so many steps.
inline std::int64_t stepsBetweenMixes(const Program &program) {
  return hasOuterStep(program)
             ? program.gossip->every /
                   std::int64_t(program.gossip->outer->fragments.size())
             : 1;
}

/// The rank of a replica that holds the same shards as `rank`.
int counterpartOf(const Program &program, int rank, int replica);

/// Whether a rank is the first in its replica of those that hold the same
/// elements; see `ownsTile`.
bool ownsTileOfReplica(const Program &program, const Tensor &tensor, int rank);

/// The number of steps after which the same ranks mix again.
std::int64_t mixingPeriod(const Program &program);

/// The ranks with which a rank averages its parameters in one round.
struct MixingGroup {
  std::vector<int> members;
  /// The first round of the period in which all ranks are grouped as in this.
  std::size_t firstEqualRound;
};
/// Returns the group of each round of a period; there is none without gossip.
std::vector<MixingGroup> mixingGroupsOf(const Program &program, int rank);

/// Returns the round in which the parameters of `phase` mix in `step`, which
/// counts from 1, or nothing if they do not mix in that step.
std::optional<std::size_t> mixingRoundOf(const Program &program,
                                         std::int64_t step, int phase);

/// Whether the average of the replicas has the mean of a variable. Of counters,
/// frozen parameters and the loss scale it has the first replica's.
bool isAveraged(const Variable &variable);

/// True if steps write the variable.
bool isChanging(const Variable &variable);

} // namespace partita

#endif // PARTITA_RUNTIME_BASE_REPLICAS_H
