//===- RankParts.h - What a rank is made of ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Filled in by the launcher; emitted programs see it through Rank only.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TRAIN_RANKPARTS_H
#define PARTITA_TRAIN_RANKPARTS_H

#include "partita/backend.h"
#include "partita/pipe.h"
#include "trace/CallCheck.h"
#include "trace/RankLog.h"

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
  RankLog *observer = nullptr;
  /// Compares calls; null unless asked for.
  CallCheck *checks = nullptr;
  /// Null without offloading.
  HostArena *hostArena = nullptr;
  /// By their axes, the groups with servers that this rank is in.
  std::map<std::vector<int>, std::vector<Communicator *>> served = {};
  /// Rank::peers returns one of these: the group of a mixing round, or one of
  /// this rank alone.
  std::vector<Communicator *> peers = {};
  Communicator *resting = nullptr;
  /// That of the emitted program; null without stages.
  Pipe *pipe = nullptr;
};

} // namespace partita

#endif // PARTITA_TRAIN_RANKPARTS_H
