//===- Transfers.h - What ranks exchange ------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The calls of NCCL, and how they are carried out by the threads of streams.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_EMULATION_TRANSFERS_H
#define PARTITA_TEST_EMULATION_TRANSFERS_H

#include "nccl.h"

#include <cstdint>
#include <string>
#include <vector>

namespace emulation {

class Meeting;

enum class CallKind {
  allReduce,
  reduce,
  broadcast,
  allGather,
  reduceScatter,
  send,
  receive
};

/// What all ranks must agree on, in numbers that processes can share.
struct CallText {
  CallKind kind;
  std::uint64_t count;
  ncclDataType_t type;
  /// Of reductions.
  ncclRedOp_t operation;
  /// The root, or the other side of a message.
  int peer;
  /// Of the collectives of its group.
  std::uint32_t place, size;
  /// 0 unless a graph makes the call. Else its number, from 1, among the
  /// captured collectives of the communicator, or among the captured messages
  /// from the one rank to the other.
  std::uint64_t captured = 0;
};

struct Call {
  CallText text;
  const void *send;
  void *receive;
};

/// The function of NCCL.
const char *nameOf(CallKind kind);
/// The call in words: "ncclAllReduce of 8 ncclFloat32, ncclSum".
std::string describe(const CallText &call);
/// Several calls of one group in words.
std::string describe(const std::vector<Call> &group);

std::size_t bytesOf(ncclDataType_t type);

/// Bytes of the two buffers of a call; 0 where a rank has none.
std::size_t sendBytes(const Call &call, int ranks, int rank);
std::size_t receiveBytes(const Call &call, int ranks, int rank);

/// Asks for a connection for each message of a group. Returns whether the peers
/// have asked for all of them, in this call or an earlier one.
bool askToConnect(Meeting &meeting, const std::vector<Call> &group);
/// Returns when they have, or false after Meeting::abort.
bool awaitConnections(Meeting &meeting, const std::vector<Call> &group);

/// Carries out the calls of one group: collectives in their order, then all
/// messages at once. Returns early after Meeting::abort. Faults when ranks
/// disagree.
void transfer(Meeting &meeting, const std::vector<Call> &group);

} // namespace emulation

#endif // PARTITA_TEST_EMULATION_TRANSFERS_H
