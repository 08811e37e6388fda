//===- Rank.cpp - A rank and its place in the grid --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements the parts of partita/program.h that emitted programs call.
//
//===----------------------------------------------------------------------===//

#include "base/Grid.h"
#include "base/Replicas.h"
#include "base/ServerGroups.h"
#include "comm/group/SilentCommunicator.h"
#include "device/stream/HostArena.h"
#include "step/RankParts.h"
#include "step/StepRunner.h"

#include <algorithm>

using namespace partita;

RankProgram::~RankProgram() = default;

Rank::Rank(Parts &parts)
    : index(parts.world.rank),
      rankClass(parts.program.classOfRank[parts.world.rank]),
      device(parts.device), compute(parts.compute), comm(parts.comm),
      arena(parts.arena), observer(parts.observer), parts(parts),
      hostArena(parts.hostArena ? parts.hostArena->data() : nullptr) {
  connectPeers();
}

std::int64_t Rank::offsetOf(const void *address) const {
  const auto *byte = static_cast<const std::byte *>(address);
  bool isOnHost = hostArena && hostArena <= byte &&
                  byte < hostArena + parts.hostArena->size();
  return isOnHost ? kHostArena + (byte - hostArena) : byte - arena;
}

static HostArena &hostArenaOf(const Rank::Parts &parts) {
  if (!parts.hostArena)
    throw Error("the tables of program '" + parts.program.name +
                "' contradict each other: it offloads, and has no host arena");
  return *parts.hostArena;
}

Stream &Rank::uploads() { return hostArenaOf(parts).uploads(); }

Stream &Rank::downloads() { return hostArenaOf(parts).downloads(); }

void Rank::copyToDevice(void *onDevice, const void *host, std::size_t bytes) {
  hostArenaOf(parts).upload(onDevice, host, bytes);
}

void Rank::copyToHost(void *host, const void *onDevice, std::size_t bytes) {
  hostArenaOf(parts).download(host, onDevice, bytes);
}

void Rank::connectPeers() {
  // All ranks make their groups together, so only equal rounds share one.
  for (const MixingGroup &group : mixingGroupsOf(parts.program, index))
    parts.peers.push_back(group.firstEqualRound < parts.peers.size()
                              ? parts.peers[group.firstEqualRound]
                              : &make(group.members));
  parts.resting = &alone();
}

Communicator &Rank::peers(int phase) const {
  std::optional<std::size_t> round =
      mixingRoundOf(parts.program, stepIndex, phase);
  return round ? *parts.peers[*round] : *parts.resting;
}

const std::vector<GridAxis> &Rank::grid() const { return parts.program.grid; }

int Rank::coordinate(int axis) const {
  return coordinatesOf(parts.program.grid, index)[axis];
}

Communicator &Rank::communicator(std::initializer_list<const char *> axes) {
  // Groups are made together, so in a ragged grid a rank that lacks the axes
  // takes part too, as a server does.
  std::vector<int> indices = axisIndices(grid(), axes);
  if (std::all_of(indices.begin(), indices.end(),
                  [this](int axis) { return grid()[axis].size == 1; }))
    return alone();
  return parts.share(indices, [&]() -> Communicator & {
    return make(index >= parts.program.workers()
                    ? std::vector{index}
                    : groupAlong(grid(), index, indices));
  });
}

// One group serves every pair. A backend connects only those that exchange
// messages.
Pipe::Pipe(Rank &rank)
    : Pipe(rank.parts.share(/*axes=*/{},
                            [&]() -> Communicator & {
                              return rank.make(
                                  ranksOfModel(rank.parts.program, rank.index));
                            }),
           rank.compute, rank.comm, rank.arena, rank.observer) {
  rank.parts.pipes.push_back(this);
  numberPeersInJob();
}

Communicator &Rank::alone() {
  std::unique_ptr<Communicator> &made = parts.communicators.emplace_back();
  made = std::make_unique<SilentCommunicator>(/*rank=*/0, /*size=*/1);
  made->observeBy(parts.observer, {index});
  return *made;
}

Communicator &Rank::withServers(std::initializer_list<const char *> axes,
                                int place) {
  ServerGroups groups(parts.program, axisIndices(grid(), axes));
  auto [it, isNew] = parts.served.try_emplace(groups.axes());
  // A server that serves several groups is in one of them after the other.
  for (int round = 0; isNew && round < groups.rounds(); ++round) {
    std::vector<int> members = groups.membersFor(index, round);
    Communicator &made = make(members);
    if (members.size() > 1)
      it->second.push_back(&made);
  }
  if (place >= static_cast<int>(it->second.size()))
    throw Error("the tables of program '" + parts.program.name +
                "' contradict each other: " + parts.program.nameOf(index) +
                " serves " + std::to_string(it->second.size()) +
                " groups, expected more than " + std::to_string(place));
  return *it->second[place];
}

Communicator &Rank::make(const std::vector<int> &members) {
  if (parts.connect)
    return parts.connect(parts, members);
  return parts.adopt(parts.backend.makeCommunicator(
                         parts.world, members, parts.device, parts.failure),
                     members);
}

void Rank::selectBatch(std::int64_t batch) {
  microStep = batch;
  firstSample = runner->batches().firstSample(batch);
}

void Rank::loadBatch(std::int64_t batch) {
  selectBatch(batch);
  runner->load(batch);
}
