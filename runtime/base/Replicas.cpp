//===- Replicas.cpp - The replicas of a program that gossips --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "base/Replicas.h"

#include "base/Tile.h"

using namespace partita;

int partita::countReplicas(const Program &program) {
  int count = 1;
  if (program.gossip)
    for (int axis : program.gossip->axes)
      count *= program.grid[axis].size;
  return count;
}

int partita::replicaOf(const Program &program, int rank) {
  if (!program.gossip)
    return 0;
  std::vector<int> coordinates = coordinatesOf(program.grid, rank);
  int replica = 0;
  for (int axis : program.gossip->axes)
    replica = replica * program.grid[axis].size + coordinates[axis];
  return replica;
}

std::vector<int> partita::ranksOfReplica(const Program &program, int replica) {
  std::vector<int> ranks;
  for (int rank = 0; rank < program.workers(); ++rank)
    if (replicaOf(program, rank) == replica)
      ranks.push_back(rank);
  return ranks;
}

std::vector<int> partita::ranksOfModel(const Program &program, int rank) {
  std::vector<int> ranks = ranksOfReplica(program, replicaOf(program, rank));
  for (int server = program.workers(); server < program.ranks(); ++server)
    ranks.push_back(server);
  return ranks;
}

int partita::counterpartOf(const Program &program, int rank, int replica) {
  if (!program.gossip)
    return rank;
  std::vector<int> coordinates = coordinatesOf(program.grid, rank);
  const std::vector<int> &axes = program.gossip->axes;
  for (auto axis = axes.rbegin(); axis != axes.rend(); ++axis) {
    coordinates[*axis] = replica % program.grid[*axis].size;
    replica /= program.grid[*axis].size;
  }
  int counterpart = 0;
  for (std::size_t axis = 0; axis < coordinates.size(); ++axis)
    counterpart = counterpart * program.grid[axis].size + coordinates[axis];
  return counterpart;
}

bool partita::ownsTileOfReplica(const Program &program, const Tensor &tensor,
                                int rank) {
  return ownsTile(program, tensor, counterpartOf(program, rank, /*replica=*/0));
}

std::int64_t partita::mixingPeriod(const Program &program) {
  return program.gossip && !program.gossip->rounds.empty()
             ? std::int64_t(program.gossip->rounds.size()) *
                   program.gossip->every
             : 1;
}

std::vector<MixingGroup> partita::mixingGroupsOf(const Program &program,
                                                 int rank) {
  if (!program.gossip)
    return {};
  const std::vector<std::vector<int>> &rounds = program.gossip->rounds;
  int own = replicaOf(program, rank);
  std::vector<MixingGroup> groups;
  for (const std::vector<int> &round : rounds) {
    MixingGroup &group = groups.emplace_back();
    group.firstEqualRound =
        std::find(rounds.begin(), rounds.end(), round) - rounds.begin();
    for (int replica = 0; replica < int(round.size()); ++replica)
      if (round[replica] == round[own])
        group.members.push_back(counterpartOf(program, rank, replica));
  }
  return groups;
}

std::optional<std::size_t>
partita::mixingRoundOf(const Program &program, std::int64_t step, int phase) {
  std::int64_t done = step - 1, every = program.gossip->every;
  if (done % every != phase)
    return std::nullopt;
  return static_cast<std::size_t>(done / every) % program.gossip->rounds.size();
}

bool partita::isChanging(const Variable &variable) {
  return variable.role == Role::parameter || variable.role == Role::state ||
         variable.role == Role::optimizer;
}

bool partita::isAveraged(const Variable &variable) {
  const Tensor &tensor = variable.tensor;
  bool isLossScaling = variable.role == Role::optimizer &&
                       tensor.dims.empty() &&
                       tensor.name.starts_with("loss_scale");
  return tensor.type == DType::f32 && isChanging(variable) && !isLossScaling;
}
