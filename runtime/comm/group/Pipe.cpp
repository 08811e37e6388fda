//===- Pipe.cpp - Messages between the stages of a pipeline ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "partita/pipe.h"

#include "io/Digest.h"

#include <algorithm>
#include <deque>
#include <map>
#include <optional>

using namespace partita;

namespace {
/// The end of the latest transfer that has used some bytes.
struct Slot {
  explicit Slot(Device &device) : done(device) {}

  Event done;
  /// Transfers are numbered from 1 in the order of issue.
  std::int64_t transfer = 0;
};
} // namespace

struct PipeChannel::State {
  Pipe::State &pipe;
  bool sends;
  int number, stage;
  const char *label;
  std::vector<Mailbox> mailboxes;
  /// A ring of slots for each depth that the mailboxes have.
  std::map<std::int64_t, std::deque<Slot>> rings = {};
};

struct Pipe::State {
  Communicator &group;
  Stream &compute, &comm;
  std::byte *arena;
  Observer *observer;

  std::vector<PipeChannel::State *> channels = {};
  Event computed{compute.device};
  /// The slot of the latest transfer; null before the first.
  Slot *latest = nullptr;
  /// The latest transfer that the compute stream has waited for.
  std::int64_t awaited = 0;
  /// What `connect` sends. It is kept because freeing memory waits for a GPU.
  std::optional<Memory> greetings = std::nullopt;

  /// If this is not empty, it has the group's ranks as mailboxes name them.
  std::vector<int> names = {};

  void await(Slot &slot) {
    // The comm stream works in order, so earlier transfers have ended too.
    if (slot.transfer <= awaited)
      return;
    compute.wait(slot.done);
    awaited = slot.transfer;
  }
};

//===----------------------------------------------------------------------===//
// Channels
//===----------------------------------------------------------------------===//

PipeChannel::PipeChannel(Pipe &pipe, bool sends, int number, int stage,
                         const char *label, std::vector<Mailbox> mailboxes)
    : state(new State{*pipe.state, sends, number, stage, label,
                      std::move(mailboxes)}) {
  const std::vector<int> &names = state->pipe.names;
  for (Mailbox &mailbox : state->mailboxes) {
    if (!names.empty())
      mailbox.peer = int(std::find(names.begin(), names.end(), mailbox.peer) -
                         names.begin());
    if (mailbox.depth < 1 || mailbox.count < 0 || mailbox.offset < 0 ||
        mailbox.stride < 0)
      throw Error("channel " + std::to_string(number) + " has a mailbox of " +
                  std::to_string(mailbox.count) + " elements at " +
                  std::to_string(mailbox.offset) + " with depth " +
                  std::to_string(mailbox.depth) + " and stride " +
                  std::to_string(mailbox.stride) +
                  ", expected a positive depth and no negative number");
    std::deque<Slot> &ring = state->rings[mailbox.depth];
    while (std::int64_t(ring.size()) < mailbox.depth)
      ring.emplace_back(state->pipe.compute.device);
  }
  state->pipe.channels.push_back(state.get());
}

PipeChannel::~PipeChannel() = default;

void PipeChannel::await(std::int64_t microBatch) {
  Slot *latest = nullptr;
  for (auto &[depth, ring] : state->rings)
    if (Slot &slot = ring[microBatch % depth];
        !latest || slot.transfer > latest->transfer)
      latest = &slot;
  if (latest)
    state->pipe.await(*latest);
}

//===----------------------------------------------------------------------===//
// The pipe
//===----------------------------------------------------------------------===//

Pipe::Pipe(Communicator &group, Stream &compute, Stream &comm, std::byte *arena,
           Observer *observer)
    : state(new State{group, compute, comm, arena, observer}) {}

Pipe::~Pipe() = default;

void Pipe::numberPeersInJob() { state->names = state->group.members(); }

void Pipe::connect() {
  std::sort(state->channels.begin(), state->channels.end(),
            [](const auto *a, const auto *b) { return a->number < b->number; });
  // By direction and peer, a hash of what the mailboxes hold.
  std::map<std::pair<bool, int>, Digest> edges;
  for (const PipeChannel::State *channel : state->channels)
    for (const Mailbox &mailbox : channel->mailboxes) {
      if (mailbox.count == 0)
        continue;
      const std::int64_t words[] = {channel->number, std::int64_t(mailbox.type),
                                    mailbox.count};
      edges[{channel->sends, mailbox.peer}].add(words, sizeof(words));
    }
  if (edges.empty())
    return;
  Device &device = state->compute.device;
  std::vector<std::uint64_t> words(edges.size());
  Memory &memory =
      state->greetings.emplace(device, words.size() * sizeof(std::uint64_t));
  PeerMessages messages(edges.size());
  std::size_t next = 0;
  for (const auto &[edge, digest] : edges) {
    const std::uint64_t hash = digest.value();
    messages[next] = {edge.first, edge.second,
                      memory.data() + next * sizeof(hash), DType::u64, 1};
    messages[next].label = "the first exchange";
    words[next++] = hash;
  }
  device.copyIn(memory.data(), words.data(), memory.size());
  // A rank waits for its peer at their first exchange. All edges are in one
  // transfer, so that there is no order in which ranks could wait in a circle.
  state->group.transfer(state->comm, messages);
  state->comm.sync();
  std::vector<std::uint64_t> found(words.size());
  device.copyOut(found.data(), memory.data(), memory.size());
  auto nameOf = [&](int member) {
    return std::to_string(state->names.empty() ? member : state->names[member]);
  };
  for (std::size_t i = 0; i < words.size(); ++i)
    if (found[i] != words[i])
      throw Error("rank " + nameOf(messages[i].peer) +
                  " has other channels to rank " + nameOf(state->group.rank()) +
                  " than that one expects; run the same program on all ranks");
}

void Pipe::begin(const char *pass, int stage, std::int64_t microBatch) {
  if (state->observer)
    state->observer->stage(pass, stage, microBatch);
}

void Pipe::transfer(std::initializer_list<PipeChannel::Message> messages) {
  PeerMessages parts;
  for (const auto &[end, microBatch] : messages) {
    const PipeChannel::State &channel = *end.state;
    for (const Mailbox &mailbox : channel.mailboxes)
      parts.push_back({channel.sends, mailbox.peer,
                       state->arena + mailbox.offset +
                           microBatch % mailbox.depth * mailbox.stride,
                       mailbox.type, mailbox.count, channel.number, microBatch,
                       channel.stage, channel.label});
  }
  state->compute.record(state->computed);
  state->comm.wait(state->computed);
  state->group.transfer(state->comm, std::move(parts));
  std::int64_t number = state->latest ? state->latest->transfer + 1 : 1;
  for (const auto &[end, microBatch] : messages)
    for (auto &[depth, ring] : end.state->rings) {
      state->latest = &ring[microBatch % depth];
      state->latest->transfer = number;
      state->comm.record(state->latest->done);
    }
}

void Pipe::await() {
  if (state->latest)
    state->await(*state->latest);
}
