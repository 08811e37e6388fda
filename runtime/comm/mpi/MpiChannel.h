//===- MpiChannel.h - A channel over MPI ------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// All MPI calls of a communicator are made here. They do not block, and their
// waits leave the core to others.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_COMM_MPI_MPICHANNEL_H
#define PARTITA_RUNTIME_COMM_MPI_MPICHANNEL_H

#include "comm/messages/Channel.h"
#include "comm/mpi/Patience.h"

#include <mpi.h>

namespace partita {

/// Throws `Error` unless `code` is a success of the MPI function `call`.
void checkMpi(int code, const char *call);

class MpiChannel final : public Channel {
public:
  /// Takes over `comm`.
  MpiChannel(MPI_Comm comm, const Failure &failure);
  MpiChannel(const MpiChannel &) = delete;
  MpiChannel &operator=(const MpiChannel &) = delete;
  ~MpiChannel() override;

  /// Long messages go in pieces below 2^31 bytes, because counts are int before
  /// MPI 4.
  void receive(Requests &requests, const Message &message,
               MessageKind kind) override;
  void send(Requests &requests, const Message &message,
            MessageKind kind) override;
  void await(Requests &requests) override;
  void stream(std::vector<Lane> lanes,
              const std::function<void()> &moved) override;
  /// Later waits learn from the time how long they may sleep.
  std::int64_t endCall(std::chrono::nanoseconds time) override {
    speed.note(sentBytes, time);
    return std::exchange(sentBytes, 0);
  }

  /// all[r] becomes rank r's `bytes` bytes, which must be few.
  void allGather(const void *mine, void *all, std::int64_t bytes);

  void broadcast(void *data, std::int64_t bytes, int root);

  /// Returns a new communicator for the callers that give the same colour.
  MPI_Comm split(int colour, int key);

private:
  MPI_Comm comm;
  const Failure &failure;
  std::int64_t sentBytes = 0;
  LinkSpeed speed;
};

} // namespace partita

#endif // PARTITA_RUNTIME_COMM_MPI_MPICHANNEL_H
