//===- ChannelWorld.cpp - A world made of messages ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "comm/messages/ChannelWorld.h"

#include "base/HostShare.h"
#include "comm/combine/Patterns.h"
#include "comm/messages/ChannelCommunicator.h"

#include <algorithm>
#include <numeric>

using namespace partita;

namespace {

class ChannelWorld final : public World {
public:
  ChannelWorld(int rank, int size, ChannelMaker maker)
      : World(rank, size), makeChannel(std::move(maker)) {
    std::vector<int> all(size);
    std::ranges::iota(all, 0);
    channel = makeChannel(all, rounds++);
  }

  /// Returns the node of each rank: the environment's, or the first rank on its
  /// machine.
  const std::vector<int> &findNodes() {
    const std::string host = hostName();
    const auto hosts = gather(host.data(), host.size());
    nodeOf = nodesByEnvironment(size);
    for (std::size_t i = nodeOf.size(); i < hosts.size(); ++i)
      nodeOf.push_back(int(std::ranges::find(hosts, hosts[i]) - hosts.begin()));
    nodeOf.resize(size);
    broadcast(nodeOf.data(), size * sizeof(int), /*root=*/0);
    return nodeOf;
  }

  void maximum(std::int64_t *values, int count) override {
    reduce(values, count, DType::i64, Reduction::max);
  }

  void sum(double *values, int count) override {
    reduce(values, count, DType::f64, Reduction::sum);
  }

  void broadcast(void *data, std::size_t bytes, int root) override {
    if (rank != root)
      return channel->exchange({{root, data, std::int64_t(bytes)}}, {});
    std::vector<Message> sends;
    for (int peer = 0; peer < size; ++peer)
      if (peer != root)
        sends.push_back({peer, data, std::int64_t(bytes)});
    channel->exchange({}, sends);
  }

  std::vector<std::vector<std::byte>> gather(const void *data,
                                             std::size_t bytes) override {
    if (rank != 0) {
      channel->exchange({}, {{0, &bytes, sizeof(bytes)}});
      channel->exchange({},
                        {{0, const_cast<void *>(data), std::int64_t(bytes)}});
      return {};
    }
    std::vector<std::size_t> sizes(size);
    std::vector<Message> receives;
    for (int peer = 1; peer < size; ++peer)
      receives.push_back({peer, &sizes[peer], sizeof(bytes)});
    channel->exchange(receives, {});
    std::vector<std::vector<std::byte>> all(size);
    const auto *own = static_cast<const std::byte *>(data);
    all[0].assign(own, own + bytes);
    for (int peer = 1; peer < size; ++peer) {
      all[peer].resize(sizes[peer]);
      receives[peer - 1] = {peer, all[peer].data(), std::int64_t(sizes[peer])};
    }
    channel->exchange(receives, {});
    return all;
  }

  std::unique_ptr<Communicator>
  communicator(const std::vector<int> &members) override {
    std::vector<int> nodes;
    nodes.reserve(members.size());
    for (const int member : members)
      nodes.push_back(nodeOf[member]);
    return makeCommunicatorOver(
        makeChannel(members, rounds++),
        int(std::ranges::find(members, rank) - members.begin()), nodes);
  }

private:
  void reduce(void *values, int count, DType type, Reduction reduction) {
    const std::size_t bytes = count * sizeOf(type);
    const auto all = gather(values, bytes);
    std::vector<const void *> parts;
    parts.reserve(all.size());
    for (const std::vector<std::byte> &part : all)
      parts.push_back(part.data());
    if (rank == 0)
      combineInOrder(values, parts, count, type, reduction);
    broadcast(values, bytes, /*root=*/0);
  }

  const ChannelMaker makeChannel;
  int rounds = 0;
  std::unique_ptr<Channel> channel;
  std::vector<int> nodeOf;
};

} // namespace

JoinedWorld partita::joinOverChannels(int rank, int size,
                                      ChannelMaker makeChannel) {
  auto world =
      std::make_unique<ChannelWorld>(rank, size, std::move(makeChannel));
  const std::vector<int> &nodes = world->findNodes();
  return {std::move(world),
          int(std::count(nodes.begin(), nodes.begin() + rank, nodes[rank])),
          int(std::ranges::count(nodes, nodes[rank]))};
}
