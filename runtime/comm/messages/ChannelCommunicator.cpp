//===- ChannelCommunicator.cpp - Collectives over a channel ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "comm/messages/ChannelCommunicator.h"

#include "comm/group/Transfer.h"
#include "comm/messages/Collectives.h"

#include <map>
#include <numeric>

using namespace partita;

namespace {

class ChannelCommunicator final : public TransferCommunicator {
public:
  ChannelCommunicator(std::unique_ptr<Channel> given, int rank,
                      const std::vector<int> &nodeOf)
      : TransferCommunicator(rank, static_cast<int>(nodeOf.size())),
        channel(std::move(given)), collectives(*channel, rank, Nodes(nodeOf)),
        nodeOf(nodeOf) {}

private:
  std::int64_t perform(const Transfer &t) override {
    auto start = std::chrono::steady_clock::now();
    Elements elements{t.data, t.call.count, t.call.type, t.call.reduction};
    if (t.call.ownPart && t.kind == Transfer::allGather)
      std::copy_n(t.own(rank()).data, t.own(rank()).size, t.shard(rank()).data);
    if (t.kind == Transfer::allReduce)
      collectives.allReduce(elements, t.call.algorithm);
    else if (t.kind == Transfer::broadcast)
      collectives.broadcast(elements, t.call.root);
    else if (t.kind == Transfer::exchange)
      exchangeMessages(t);
    else
      shareShards(t, elements);
    if (t.call.ownPart && t.kind == Transfer::reduceScatter)
      std::copy_n(t.shard(rank()).data, t.own(rank()).size, t.own(rank()).data);
    return channel->endCall(std::chrono::steady_clock::now() - start);
  }

  void doTransfer(const PeerMessages &messages) override {
    std::vector<Lane> lanes;
    // Receives are posted first, so that segments arrive in their places.
    for (bool sends : {false, true}) {
      std::map<int, std::deque<Message>> byPeer;
      for (const PeerMessage &each : messages)
        if (each.isSend == sends)
          byPeer[each.peer].push_back({each.peer, each.data, each.bytes()});
      for (auto &[peer, list] : byPeer)
        lanes.push_back({sends,
                         channel->segmentBytes(nodeOf[peer] != nodeOf[rank()]),
                         std::move(list)});
    }
    channel->stream(std::move(lanes), [this] { noteProgress(); });
  }

  void exchangeMessages(const Transfer &t) {
    std::vector<Message> receives, sends;
    for (int peer = 0; peer < size(); ++peer) {
      if (t.awaited[peer] > 0)
        receives.push_back({peer, t.from(peer).data, t.from(peer).size});
      if (t.shards[peer] > 0)
        sends.push_back({peer, t.shard(peer).data, t.shard(peer).size});
    }
    channel->exchange(receives, sends);
  }

  void shareShards(const Transfer &t, const Elements &elements) {
    std::vector<Shard> shards(size());
    for (int owner = 0; owner < size(); ++owner)
      shards[owner] = {owner, t.shards.offset(owner), t.shards[owner]};
    std::vector<int> workers(t.call.workers);
    std::iota(workers.begin(), workers.end(), 0);
    if (t.kind == Transfer::reduceScatter)
      collectives.reduceScatter(elements, shards, workers);
    else
      collectives.allGather(elements, shards, workers);
  }

  const std::unique_ptr<Channel> channel;
  Collectives collectives;
  const std::vector<int> nodeOf;
};

} // namespace

std::unique_ptr<Communicator>
partita::makeCommunicatorOver(std::unique_ptr<Channel> channel, int rank,
                              const std::vector<int> &nodeOf) {
  return std::make_unique<ChannelCommunicator>(std::move(channel), rank,
                                               nodeOf);
}
