//===- Messages.h - Messages between two ranks, in words --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_COMM_GROUP_MESSAGES_H
#define PARTITA_RUNTIME_COMM_GROUP_MESSAGES_H

#include "partita/communicator.h"

namespace partita {

/// Whether the two ends of a message agree on what it is.
inline bool agree(const PeerMessage &sent, const PeerMessage &received) {
  return sent.type == received.type && sent.count == received.count &&
         sent.channel == received.channel &&
         sent.microBatch == received.microBatch;
}

/// Returns "80 f32 on channel 2 for micro-batch 5".
inline std::string contentOf(const PeerMessage &message) {
  std::string text = std::to_string(message.count) + " " + nameOf(message.type);
  if (message.channel >= 0)
    text += " on channel " + std::to_string(message.channel);
  if (message.microBatch >= 0)
    text += " for micro-batch " + std::to_string(message.microBatch);
  return text;
}

/// Returns the sentence for two ends that do not agree.
inline std::string describeMismatch(int from, const PeerMessage &sent, int to,
                                    const PeerMessage &received) {
  return "rank " + std::to_string(from) + " sends " + contentOf(sent) +
         " to rank " + std::to_string(to) + ", which expects " +
         contentOf(received);
}

} // namespace partita

#endif // PARTITA_RUNTIME_COMM_GROUP_MESSAGES_H
