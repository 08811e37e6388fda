//===- Transfers.cpp - What ranks exchange ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements Transfers.h. Collectives go piece by piece: every rank shows a
// piece, all take from it what they need. Reductions start at another rank for
// each piece, as rings do, but in the same order on all ranks.
//
//===----------------------------------------------------------------------===//

#include "Transfers.h"

#include "Fault.h"
#include "Meeting.h"
#include "Settings.h"
#include "Streams.h"

#include <algorithm>
#include <cstring>
#include <cuda_bf16.h>
#include <cuda_fp16.h>
#include <deque>
#include <map>
#include <type_traits>

using namespace emulation;

//===----------------------------------------------------------------------===//
// Words
//===----------------------------------------------------------------------===//

const char *emulation::nameOf(CallKind kind) {
  switch (kind) {
  case CallKind::allReduce:
    return "ncclAllReduce";
  case CallKind::reduce:
    return "ncclReduce";
  case CallKind::broadcast:
    return "ncclBroadcast";
  case CallKind::allGather:
    return "ncclAllGather";
  case CallKind::reduceScatter:
    return "ncclReduceScatter";
  case CallKind::send:
    return "ncclSend";
  case CallKind::receive:
    return "ncclRecv";
  }
  return "";
}

static std::string nameOf(ncclDataType_t type) {
  switch (type) {
  case ncclUint8:
    return "ncclUint8";
  case ncclInt32:
    return "ncclInt32";
  case ncclInt64:
    return "ncclInt64";
  case ncclFloat16:
    return "ncclFloat16";
  case ncclFloat32:
    return "ncclFloat32";
  case ncclFloat64:
    return "ncclFloat64";
  case ncclBfloat16:
    return "ncclBfloat16";
  }
  return "type " + std::to_string(type);
}

static std::string nameOf(ncclRedOp_t operation) {
  switch (operation) {
  case ncclSum:
    return "ncclSum";
  case ncclProd:
    return "ncclProd";
  case ncclMax:
    return "ncclMax";
  case ncclMin:
    return "ncclMin";
  }
  return "operation " + std::to_string(operation);
}

static bool isReduction(CallKind kind) {
  return kind == CallKind::allReduce || kind == CallKind::reduce ||
         kind == CallKind::reduceScatter;
}

static bool isMessage(CallKind kind) {
  return kind == CallKind::send || kind == CallKind::receive;
}

std::string emulation::describe(const CallText &call) {
  std::string text = std::string(nameOf(call.kind)) + " of " +
                     std::to_string(call.count) + " " + nameOf(call.type);
  if (isReduction(call.kind))
    text += ", " + nameOf(call.operation);
  if (call.kind == CallKind::reduce || call.kind == CallKind::broadcast)
    text += ", root " + std::to_string(call.peer);
  if (call.kind == CallKind::send)
    text += " to rank " + std::to_string(call.peer);
  if (call.kind == CallKind::receive)
    text += " from rank " + std::to_string(call.peer);
  if (call.size > 1)
    text += ", " + std::to_string(call.place + 1) + ". of the " +
            std::to_string(call.size) + " collectives of its group";
  if (call.captured > 0)
    text += ", in a graph as captured call " + std::to_string(call.captured);
  return text;
}

std::string emulation::describe(const std::vector<Call> &group) {
  std::string text;
  constexpr std::size_t kMostWords = 3;
  for (std::size_t i = 0; i < std::min(group.size(), kMostWords); ++i)
    text += (i ? " and " : "") + describe(group[i].text);
  if (group.size() > kMostWords)
    text += " and " + std::to_string(group.size() - kMostWords) + " more";
  return text;
}

//===----------------------------------------------------------------------===//
// Sizes
//===----------------------------------------------------------------------===//

std::size_t emulation::bytesOf(ncclDataType_t type) {
  switch (type) {
  case ncclUint8:
    return 1;
  case ncclFloat16:
  case ncclBfloat16:
    return 2;
  case ncclInt32:
  case ncclFloat32:
    return 4;
  case ncclInt64:
  case ncclFloat64:
    return 8;
  }
  return 0;
}

std::size_t emulation::sendBytes(const Call &call, int ranks, int rank) {
  std::size_t bytes = call.text.count * bytesOf(call.text.type);
  switch (call.text.kind) {
  case CallKind::broadcast:
    return rank == call.text.peer ? bytes : 0;
  case CallKind::reduceScatter:
    return bytes * static_cast<std::size_t>(ranks);
  case CallKind::receive:
    return 0;
  default:
    return bytes;
  }
}

std::size_t emulation::receiveBytes(const Call &call, int ranks, int rank) {
  std::size_t bytes = call.text.count * bytesOf(call.text.type);
  switch (call.text.kind) {
  case CallKind::reduce:
    return rank == call.text.peer ? bytes : 0;
  case CallKind::allGather:
    return bytes * static_cast<std::size_t>(ranks);
  case CallKind::send:
    return 0;
  default:
    return bytes;
  }
}

//===----------------------------------------------------------------------===//
// Reductions
//===----------------------------------------------------------------------===//

template <typename T> static T combined(ncclRedOp_t operation, T a, T b) {
  switch (operation) {
  case ncclMax:
    return b > a ? b : a;
  case ncclMin:
    return b < a ? b : a;
  default:
    break;
  }
  // Integers wrap around.
  if constexpr (std::is_integral_v<T>) {
    auto wideA = static_cast<std::uint64_t>(a);
    auto wideB = static_cast<std::uint64_t>(b);
    return static_cast<T>(operation == ncclSum ? wideA + wideB : wideA * wideB);
  } else {
    return static_cast<T>(operation == ncclSum ? a + b : a * b);
  }
}

template <typename T>
static void combineTyped(ncclRedOp_t operation, void *result,
                         const std::vector<const std::byte *> &parts,
                         std::size_t first, std::size_t bytes) {
  auto *to = static_cast<T *>(result);
  auto part = [&](std::size_t i) {
    return reinterpret_cast<const T *>(parts[(first + i) % parts.size()]);
  };
  for (std::size_t i = 0; i < bytes / sizeof(T); ++i) {
    T value = part(0)[i];
    for (std::size_t other = 1; other < parts.size(); ++other)
      value = combined(operation, value, part(other)[i]);
    to[i] = value;
  }
}

/// result = the combination of all parts, beginning with the first-th.
static void combine(const CallText &call, void *result,
                    const std::vector<const std::byte *> &parts,
                    std::size_t first, std::size_t bytes) {
  switch (call.type) {
  case ncclUint8:
    return combineTyped<std::uint8_t>(call.operation, result, parts, first,
                                      bytes);
  case ncclInt32:
    return combineTyped<std::int32_t>(call.operation, result, parts, first,
                                      bytes);
  case ncclInt64:
    return combineTyped<std::int64_t>(call.operation, result, parts, first,
                                      bytes);
  case ncclFloat16:
    return combineTyped<__half>(call.operation, result, parts, first, bytes);
  case ncclFloat32:
    return combineTyped<float>(call.operation, result, parts, first, bytes);
  case ncclFloat64:
    return combineTyped<double>(call.operation, result, parts, first, bytes);
  case ncclBfloat16:
    return combineTyped<__nv_bfloat16>(call.operation, result, parts, first,
                                       bytes);
  }
}

//===----------------------------------------------------------------------===//
// Collectives
//===----------------------------------------------------------------------===//

static bool isSame(const CallText &a, const CallText &b) {
  return a.kind == b.kind && a.count == b.count && a.type == b.type &&
         a.operation == b.operation && a.peer == b.peer && a.place == b.place &&
         a.size == b.size && a.captured == b.captured;
}

/// Faults unless all ranks have come with the same call.
static void compareCalls(Meeting &meeting) {
  const CallText &own = meeting.shown(meeting.rank);
  bool agree = true;
  for (int other = 0; other < meeting.ranks; ++other)
    agree &= isSame(own, meeting.shown(other));
  if (agree)
    return;
  std::string text =
      "the ranks of the communicator " + meeting.name.substr(1) + " disagree:";
  for (int other = 0; other < meeting.ranks; ++other)
    text += (other ? "; rank " : " rank ") + std::to_string(other) + " makes " +
            describe(meeting.shown(other));
  fault(nameOf(own.kind), text);
}

namespace {

/// One collective on one rank.
class Collective {
public:
  Collective(Meeting &meeting, const Call &call)
      : meeting(meeting), call(call),
        ranks(static_cast<std::size_t>(meeting.ranks)),
        rank(static_cast<std::size_t>(meeting.rank)),
        bytes(call.text.count * bytesOf(call.text.type)),
        send(static_cast<const std::byte *>(call.send)),
        receive(static_cast<std::byte *>(call.receive)) {}

  /// False after an abort.
  bool run() {
    // A second arrival would count as that of a rank that never came.
    if (meeting.isAborted())
      return false;
    meeting.shown(meeting.rank) = call.text;
    if (!meeting.arrive())
      return false;
    compareCalls(meeting);
    // What every rank shows at a time, of each of its parts.
    std::size_t parts = call.text.kind == CallKind::reduceScatter ? ranks : 1;
    std::size_t most = kShownBytes / parts / 16 * 16;
    for (std::size_t at = 0, piece = 0; at < bytes; at += most, ++piece) {
      std::size_t size = std::min(most, bytes - at);
      show(at, size);
      if (!meeting.arrive())
        return false;
      take(at, size, piece);
      if (!meeting.arrive())
        return false;
    }
    // Nobody shows the next call before all have compared this one.
    return meeting.arrive();
  }

private:
  std::byte *board(std::size_t of) {
    return meeting.board(static_cast<int>(of));
  }

  void show(std::size_t at, std::size_t size) {
    switch (call.text.kind) {
    case CallKind::broadcast:
      if (meeting.rank == call.text.peer)
        std::memcpy(board(rank), send + at, size);
      return;
    case CallKind::reduceScatter:
      for (std::size_t part = 0; part < ranks; ++part)
        std::memcpy(board(rank) + part * size, send + part * bytes + at, size);
      return;
    default:
      std::memcpy(board(rank), send + at, size);
    }
  }

  /// The bytes at an offset of what every rank shows.
  std::vector<const std::byte *> boards(std::size_t offset) {
    std::vector<const std::byte *> result;
    for (std::size_t of = 0; of < ranks; ++of)
      result.push_back(board(of) + offset);
    return result;
  }

  void take(std::size_t at, std::size_t size, std::size_t piece) {
    std::size_t first = settings().seed == 0 ? 0 : piece + settings().seed;
    switch (call.text.kind) {
    case CallKind::reduce:
      if (meeting.rank != call.text.peer)
        return;
      [[fallthrough]];
    case CallKind::allReduce:
      return combine(call.text, receive + at, boards(0), first, size);
    case CallKind::reduceScatter:
      return combine(call.text, receive + at, boards(rank * size), first, size);
    case CallKind::allGather:
      for (std::size_t of = 0; of < ranks; ++of)
        std::memcpy(receive + of * bytes + at, board(of), size);
      return;
    case CallKind::broadcast:
      std::memcpy(receive + at, meeting.board(call.text.peer), size);
      return;
    default:
      return;
    }
  }

  Meeting &meeting;
  const Call &call;
  std::size_t ranks, rank, bytes;
  const std::byte *send;
  std::byte *receive;
};

//===----------------------------------------------------------------------===//
// Messages
//===----------------------------------------------------------------------===//

/// A message, seen from one of its sides.
class Message {
public:
  Message(Meeting &meeting, const Call &call)
      : meeting(meeting), call(call), isSend(call.text.kind == CallKind::send),
        from(isSend ? meeting.rank : call.text.peer),
        to(isSend ? call.text.peer : meeting.rank),
        bytes(call.text.count * bytesOf(call.text.type)) {}

  /// Whether there is something to do. Asked while nobody changes mailboxes.
  bool isReady() const { return meeting.mailbox(from, to).isFull != isSend; }

  /// Does it; returns whether the message has been taken to its end.
  bool step() {
    Mailbox &mailbox = meeting.mailbox(from, to);
    std::byte *letter = meeting.letter(from, to);
    if (isSend) {
      // The last piece has been taken, too.
      if (hasBegun && done == bytes)
        return true;
      std::size_t size = std::min(kLetterBytes, bytes - done);
      if (size > 0)
        std::memcpy(letter, static_cast<const std::byte *>(call.send) + done,
                    size);
      meeting.change([&] {
        mailbox = {true, call.text.count, call.text.type, size,
                   call.text.captured};
      });
      hasBegun = true;
      done += size;
      return false;
    }
    if (mailbox.count != call.text.count || mailbox.type != call.text.type ||
        mailbox.captured != call.text.captured) {
      CallText sent = call.text;
      sent.kind = CallKind::send;
      sent.count = mailbox.count;
      sent.type = static_cast<ncclDataType_t>(mailbox.type);
      sent.peer = to;
      sent.captured = mailbox.captured;
      fault("ncclRecv", "rank " + std::to_string(to) + " of the communicator " +
                            meeting.name.substr(1) + " makes " +
                            describe(call.text) + ", while rank " +
                            std::to_string(from) + " makes " + describe(sent));
    }
    if (mailbox.bytes > 0)
      std::memcpy(static_cast<std::byte *>(call.receive) + done, letter,
                  mailbox.bytes);
    done += mailbox.bytes;
    meeting.change([&] { mailbox.isFull = false; });
    return done == bytes;
  }

private:
  Meeting &meeting;
  const Call &call;
  bool isSend;
  int from, to;
  std::size_t bytes, done = 0;
  bool hasBegun = false;
};

} // namespace

/// All messages of a group at once; those between the same two ranks in the
/// same direction one after another.
static void runMessages(Meeting &meeting, const std::vector<Call> &group) {
  std::map<std::pair<CallKind, int>, std::deque<Message>> lanes;
  for (const Call &call : group)
    if (isMessage(call.text.kind))
      lanes[{call.text.kind, call.text.peer}].emplace_back(meeting, call);
  auto next = [&]() -> std::deque<Message> * {
    for (auto &[key, messages] : lanes)
      if (!messages.empty() && messages.front().isReady())
        return &messages;
    return nullptr;
  };
  auto isDone = [&] {
    return std::all_of(lanes.begin(), lanes.end(),
                       [](auto &lane) { return lane.second.empty(); });
  };
  // An abort may have skipped a message, which the next one must not meet.
  while (!isDone() && !meeting.isAborted()) {
    std::deque<Message> *messages = nullptr;
    if (!meeting.wait([&] { return (messages = next()) != nullptr; }))
      return;
    if (messages->front().step())
      messages->pop_front();
    noteProgress();
  }
}

static Connection &connectionOf(Meeting &meeting, const CallText &call) {
  return call.kind == CallKind::send
             ? meeting.connection(meeting.rank, call.peer)
             : meeting.connection(call.peer, meeting.rank);
}

/// The first message whose peer has not asked for the connection, or null.
/// Asked while nobody changes anything.
static const Call *firstUnconnected(Meeting &meeting,
                                    const std::vector<Call> &group) {
  for (const Call &call : group)
    if (isMessage(call.text.kind))
      if (Connection &both = connectionOf(meeting, call.text);
          !both.hasSender || !both.hasReceiver)
        return &call;
  return nullptr;
}

bool emulation::askToConnect(Meeting &meeting, const std::vector<Call> &group) {
  bool isConnected = false;
  meeting.change([&] {
    for (const Call &call : group)
      if (call.text.kind == CallKind::send)
        connectionOf(meeting, call.text).hasSender = true;
      else if (call.text.kind == CallKind::receive)
        connectionOf(meeting, call.text).hasReceiver = true;
    isConnected = !firstUnconnected(meeting, group);
  });
  return isConnected;
}

bool emulation::awaitConnections(Meeting &meeting,
                                 const std::vector<Call> &group) {
  Waiting waiting([&] {
    const Call *call = nullptr;
    meeting.change([&] { call = firstUnconnected(meeting, group); });
    return "the host waits for the connection of its first " +
           describe((call ? *call : group.front()).text) + " " +
           meeting.explain();
  });
  return meeting.wait([&] { return !firstUnconnected(meeting, group); });
}

void emulation::transfer(Meeting &meeting, const std::vector<Call> &group) {
  meeting.enter(describe(group));
  for (const Call &call : group)
    if (!isMessage(call.text.kind) && !Collective(meeting, call).run())
      return;
  runMessages(meeting, group);
  if (!meeting.isAborted())
    meeting.leave();
}
