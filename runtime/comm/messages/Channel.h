//===- Channel.h - Nonblocking messages of one group ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Collectives are made of these, whether MPI or a byte stream carries them.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_COMM_MESSAGES_CHANNEL_H
#define PARTITA_RUNTIME_COMM_MESSAGES_CHANNEL_H

#include "partita/backend.h"

#include <deque>

namespace partita {

/// This says what a message is about. Between two ranks, messages of one kind
/// arrive in the order in which they were sent; a rank may wait for different
/// kinds in any order.
enum class MessageKind { exchange = 17, toReduce, reduced, stream };

/// Bytes that go to, or come from, one rank.
struct Message {
  int peer;
  void *data;
  std::int64_t bytes;
};

/// A lane has the messages that go to one rank, or come from it, in their
/// order.
struct Lane {
  bool sends = false;
  /// Both ends cut the messages into segments of so many bytes.
  std::int64_t segment = 0;
  std::deque<Message> messages;
};

/// One thread at a time uses a channel. Its waits throw `JobEnded` after a
/// failure.
class Channel {
public:
  struct Requests {
    /// Only the channel knows what these mean.
    std::vector<std::uint64_t> handles;
    std::int64_t largestBytes = 0;
  };

  virtual ~Channel() = default;

  /// Returns the bytes of a segment. Between nodes, that is just below what MPI
  /// sends over TCP without asking the receiver first (64 KB in Open MPI), so
  /// that no answer is waited for. Inside a node, it fits into the cache
  /// several times.
  virtual std::int64_t segmentBytes(bool crossesNodes) const {
    return crossesNodes ? 48 << 10 : 256 << 10;
  }
  /// These begin to receive or send. An empty message is none.
  virtual void receive(Requests &requests, const Message &message,
                       MessageKind kind) = 0;
  virtual void send(Requests &requests, const Message &message,
                    MessageKind kind) = 0;
  /// Returns when all requests are done, and forgets them.
  virtual void await(Requests &requests) = 0;
  /// Works on all lanes at once, each at its own pace, and calls `moved`
  /// whenever bytes have left or arrived.
  virtual void stream(std::vector<Lane> lanes,
                      const std::function<void()> &moved) = 0;
  /// Ends a collective that has taken `time`, and returns the bytes that it
  /// gave to `send`.
  virtual std::int64_t endCall(std::chrono::nanoseconds time) = 0;

  /// Sends and receives all messages at once.
  void exchange(const std::vector<Message> &receives,
                const std::vector<Message> &sends) {
    Requests requests;
    for (const Message &message : receives)
      receive(requests, message, MessageKind::exchange);
    for (const Message &message : sends)
      send(requests, message, MessageKind::exchange);
    await(requests);
  }
};

} // namespace partita

#endif // PARTITA_RUNTIME_COMM_MESSAGES_CHANNEL_H
