//===- GossipSync.cpp - What gossip changes for a run ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/replicas/GossipSync.h"

#include "base/Replicas.h"
#include "checkpoint/Scatter.h"
#include "step/Snapshot.h"

#include <cmath>

using namespace partita;

void GossipSync::shareCounters(RunState &state) {
  std::vector<std::int64_t> &updates = state.updatesOfReplicas;
  updates.assign(countReplicas(program), 0);
  updates[replicaOf(program, rank.index)] = state.updates;
  world.maximum(updates.data(), int(updates.size()));
}

bool GossipSync::resumeReplicas(const CheckpointIndex &index,
                                const CheckpointReader *reader,
                                RunState &state) {
  if (!hasReplicasOf(index, program))
    return false;
  state.updates = state.updatesOfReplicas[replicaOf(program, rank.index)];
  scatterReplicas(
      program,
      [&](int replica, const Tensor &tensor, Range chunk, std::byte *out) {
        reader->replicas->read(replica, tensor, chunk, out);
      },
      rank, world);
  return true;
}

void GossipSync::withModel(const std::function<void()> &work) {
  Tensors tensors;
  for (const Variable &variable : program.variables)
    if (isAveraged(variable) && variable.role != Role::optimizer)
      tensors.push_back(&variable.tensor);
  withMean(tensors, /*factor=*/1, work);
}

std::optional<double> GossipSync::consensusDistance() {
  Tensors tensors;
  for (const Variable &variable : program.variables)
    if (isAveraged(variable) && variable.role == Role::parameter &&
        ownsTileOfReplica(program, variable.tensor, rank.index))
      tensors.push_back(&variable.tensor);
  std::vector<float> values = load(tensors);
  double squares = average(values, /*gathers=*/false);
  RankLog::Doing doing(log, Activity::ranks);
  world.sum(&squares, 1);
  return std::sqrt(squares / counterparts->size());
}
