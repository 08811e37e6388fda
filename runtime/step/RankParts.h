//===- RankParts.h - What a rank is made of ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Filled in by the trainer or the library; emitted programs see it through Rank
// only.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_STEP_RANKPARTS_H
#define PARTITA_RUNTIME_STEP_RANKPARTS_H

#include "partita/backend.h"
#include "partita/pipe.h"

#include <map>

namespace partita {

struct Rank::Parts {
  const Program &program;
  const Backend &backend;
  World &world;
  Device &device;
  Stream &compute;
  Stream &comm;
  std::byte *arena;
  Failure &failure;
  Traffic traffic = {};
  std::vector<std::unique_ptr<Communicator>> communicators = {};
  Observer *observer = nullptr;
  /// If this is set, it makes each group in place of the backend.
  std::function<Communicator &(Parts &, const std::vector<int> &members)>
      connect = {};
  /// Null without offloading.
  HostArena *hostArena = nullptr;
  /// By their axes, the groups with servers that this rank is in.
  std::map<std::vector<int>, std::vector<Communicator *>> served = {};
  /// Rank::peers returns one of these: the group of a mixing round, or one of
  /// this rank alone.
  std::vector<Communicator *> peers = {};
  Communicator *resting = nullptr;
  /// In a pipeline, each entry has its own pipe between the stages.
  std::vector<Pipe *> pipes = {};

  /// The entries of a program share their groups: the nth that one asks for
  /// over some axes is the nth of any other.
  struct Groups {
    std::vector<Communicator *> made;
    std::size_t asked = 0;
  };
  std::map<std::vector<int>, Groups> groups = {};
  /// Keeps a new group as long as the rank, and counts its traffic.
  Communicator &adopt(std::unique_ptr<Communicator> group,
                      const std::vector<int> &members) {
    group->setTraffic(&traffic);
    group->observeBy(observer, members);
    return *communicators.emplace_back(std::move(group));
  }
  void beginEntry() {
    for (auto &each : groups)
      each.second.asked = 0;
  }
  /// Returns the next group of an entry, which `make` makes if it is new.
  Communicator &share(const std::vector<int> &axes,
                      const std::function<Communicator &()> &make) {
    Groups &over = groups[axes];
    if (over.asked == over.made.size())
      over.made.push_back(&make());
    return *over.made[over.asked++];
  }
};

} // namespace partita

#endif // PARTITA_RUNTIME_STEP_RANKPARTS_H
