//===- ChannelWorld.h - A world made of messages ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_COMM_MESSAGES_CHANNELWORLD_H
#define PARTITA_RUNTIME_COMM_MESSAGES_CHANNELWORLD_H

#include "comm/messages/Channel.h"

namespace partita {

struct JoinedWorld {
  std::unique_ptr<World> world;
  /// The rank's index among those on its machine, and their number.
  int localRank = 0, localSize = 1;
};

/// Returns a channel between `members`, which are its peers in this order. Each
/// `round` has messages of its own.
using ChannelMaker = std::function<std::unique_ptr<Channel>(
    const std::vector<int> &members, int round)>;

/// All ranks call this together. The world's own calls pass through one rank,
/// so that few pairs of ranks need a connection for them.
JoinedWorld joinOverChannels(int rank, int size, ChannelMaker makeChannel);

} // namespace partita

#endif // PARTITA_RUNTIME_COMM_MESSAGES_CHANNELWORLD_H
