//===- NcclWorld.cpp - Ranks that have only NCCL to meet ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "comm/messages/ChannelWorld.h"
#include "comm/nccl/NcclId.h"
#include "library/Target.h"

#include <bit>

namespace partita::library::target {

namespace {

/// Carries host memory through a buffer on the GPU.
struct NcclLink {
  void transfer(PeerMessages messages) {
    std::size_t bytes = 0;
    for (const PeerMessage &each : messages)
      bytes += each.bytes();
    if (bytes == 0)
      return;
    Device &device = comm.device;
    // Freeing memory waits for the GPU, so the buffer only grows.
    if (!buffer || buffer->size() < bytes)
      buffer.emplace(device, std::bit_ceil(std::max<std::size_t>(bytes, 4096)));
    PeerMessages staged = messages;
    std::byte *next = buffer->data();
    for (PeerMessage &each : staged) {
      if (each.isSend)
        device.copyIn(next, each.data, each.bytes());
      each.data = next;
      next += each.bytes();
    }
    group->transfer(comm, staged);
    comm.sync();
    for (std::size_t i = 0; i < messages.size(); ++i)
      if (!messages[i].isSend)
        device.copyOut(messages[i].data, staged[i].data, staged[i].bytes());
  }

  Stream &comm;
  std::unique_ptr<Communicator> group;
  std::optional<Memory> buffer = std::nullopt;
};

/// NCCL has no tags, so this serves only calls whose ranks wait for all their
/// messages at once. Steps have communicators of their own.
class NcclChannel final : public Channel {
public:
  NcclChannel(std::shared_ptr<NcclLink> link, std::vector<int> members)
      : link(std::move(link)), members(std::move(members)) {}

  void receive(Requests &, const Message &message, MessageKind kind) override {
    add(/*isSend=*/false, message, kind);
  }
  void send(Requests &, const Message &message, MessageKind kind) override {
    add(/*isSend=*/true, message, kind);
  }
  void await(Requests &) override {
    link->transfer(std::exchange(pending, {}));
  }
  void stream(std::vector<Lane>, const std::function<void()> &) override {
    refuse();
  }
  std::int64_t endCall(std::chrono::nanoseconds) override { return 0; }

private:
  [[noreturn]] static void refuse() {
    throw Error(
        "ranks that meet by an NCCL identifier can only exchange host memory");
  }

  void add(bool isSend, const Message &message, MessageKind kind) {
    if (kind != MessageKind::exchange)
      refuse();
    if (message.bytes > 0)
      pending.push_back({isSend, members[message.peer], message.data, DType::u8,
                         message.bytes});
  }

  const std::shared_ptr<NcclLink> link;
  const std::vector<int> members;
  PeerMessages pending;
};

} // namespace

PartitaNcclId makeId() { return std::bit_cast<PartitaNcclId>(makeNcclId()); }

std::unique_ptr<World> joinById(const PartitaNcclId &id, int rank, int size,
                                Stream &comm) {
  auto link = std::make_shared<NcclLink>(
      comm, joinByNcclId(std::bit_cast<NcclId>(id), rank, size, comm.device));
  return joinOverChannels(rank, size,
                          [link](const std::vector<int> &members, int) {
                            return std::make_unique<NcclChannel>(link, members);
                          })
      .world;
}

} // namespace partita::library::target
