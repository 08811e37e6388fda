//===- Channel.h - Nonblocking messages of one group ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// All MPI calls of a communicator are made here: by one thread at a time,
// nonblocking, with waits that notice failures.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_COMM_MPI_CHANNEL_H
#define PARTITA_COMM_MPI_CHANNEL_H

#include "comm/mpi/Patience.h"
#include "partita/backend.h"

#include <deque>
#include <mpi.h>

namespace partita {

/// Throws `Error` unless `code` is a success of the MPI function `call`.
void checkMpi(int code, const char *call);

/// What messages are about. Between two ranks, messages of one kind arrive in
/// the order in which they were sent; a rank may wait for different kinds in
/// any order.
enum class MessageKind { exchange = 17, toReduce, reduced, stream };

/// Bytes that go to, or come from, one rank.
struct Message {
  int peer;
  void *data;
  std::int64_t bytes;
};

/// Bytes of a segment. Between nodes, that is just below what MPI sends over
/// TCP without asking the receiver first (64 KB in Open MPI), so that no answer
/// is waited for. Inside a node, it fits into the cache several times.
constexpr std::int64_t kSegmentBetweenNodes = 48 << 10,
                       kSegmentInsideNode = 256 << 10;

/// The messages that go to one rank, or come from it, in their order.
struct Lane {
  bool sends = false;
  /// Both ends cut the messages into segments of so many bytes.
  std::int64_t segment = 0;
  std::deque<Message> messages;
};

/// An MPI communicator of our own, with nonblocking calls that notice when the
/// job has failed on this rank and that leave the core to others while they
/// wait.
class Channel {
public:
  struct Requests {
    std::vector<MPI_Request> handles;
    std::int64_t largestBytes = 0;

    MPI_Request *add(std::int64_t bytes) {
      largestBytes = std::max(largestBytes, bytes);
      return &handles.emplace_back();
    }
  };

  /// Takes over `comm`.
  Channel(MPI_Comm comm, const Failure &failure);
  Channel(const Channel &) = delete;
  Channel &operator=(const Channel &) = delete;
  ~Channel();

  /// Begin to receive or send; an empty message is none. Long ones go in
  /// pieces below 2^31 bytes, because counts are int before MPI 4.
  void receive(Requests &requests, const Message &message, MessageKind kind);
  void send(Requests &requests, const Message &message, MessageKind kind);

  /// Returns when all requests are done, and forgets them. Throws `JobEnded`
  /// after a failure.
  void await(Requests &requests);

  /// Sends and receives all messages at once.
  void exchange(const std::vector<Message> &receives,
                const std::vector<Message> &sends);

  /// Works on all lanes at once, each at its own pace, and calls `moved`
  /// whenever segments have left or arrived. Throws `JobEnded` after a failure.
  void stream(std::vector<Lane> lanes, const std::function<void()> &moved);

  /// all[r] becomes rank r's `bytes` bytes, which must be few.
  void allGather(const void *mine, void *all, std::int64_t bytes);

  void broadcast(void *data, std::int64_t bytes, int root);

  /// A new communicator for the callers that give the same colour.
  MPI_Comm split(int colour, int key);

  /// Ends a collective that has taken `time`, from which later waits learn how
  /// long they may sleep. Returns the bytes that it gave to `send`.
  std::int64_t endCall(Microseconds time) {
    speed.note(sentBytes, time);
    return std::exchange(sentBytes, 0);
  }

private:
  MPI_Comm comm;
  const Failure &failure;
  std::int64_t sentBytes = 0;
  LinkSpeed speed;
};

} // namespace partita

#endif // PARTITA_COMM_MPI_CHANNEL_H
