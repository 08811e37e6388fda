//===- ChannelCommunicator.h - Collectives over a channel -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_COMM_MESSAGES_CHANNELCOMMUNICATOR_H
#define PARTITA_RUNTIME_COMM_MESSAGES_CHANNELCOMMUNICATOR_H

#include "comm/messages/Channel.h"

namespace partita {

/// Rank r of the channel's group runs on the node nodeOf[r].
std::unique_ptr<Communicator>
makeCommunicatorOver(std::unique_ptr<Channel> channel, int rank,
                     const std::vector<int> &nodeOf);

} // namespace partita

#endif // PARTITA_RUNTIME_COMM_MESSAGES_CHANNELCOMMUNICATOR_H
