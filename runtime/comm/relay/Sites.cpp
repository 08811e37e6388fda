//===- Sites.cpp - One world of several jobs ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "comm/relay/Sites.h"

#include "comm/combine/Patterns.h"
#include "comm/messages/ChannelCommunicator.h"

#include <algorithm>
#include <sstream>

using namespace partita;

static int placeOf(int rank, const std::vector<int> &ranks) {
  auto found = std::find(ranks.begin(), ranks.end(), rank);
  return found == ranks.end() ? -1 : int(found - ranks.begin());
}

namespace {

class RelayChannel final : public Channel {
public:
  RelayChannel(relay::Endpoint &endpoint, std::vector<int> members,
               std::uint32_t group)
      : endpoint(endpoint), members(std::move(members)), group(group) {}

  void receive(Requests &requests, const Message &message,
               MessageKind kind) override {
    post(requests, /*sends=*/false, message, kind);
  }
  void send(Requests &requests, const Message &message,
            MessageKind kind) override {
    post(requests, /*sends=*/true, message, kind);
    sentBytes += message.bytes;
  }
  void await(Requests &requests) override {
    endpoint.await(std::exchange(requests.handles, {}), [] {});
  }
  void stream(std::vector<Lane> lanes,
              const std::function<void()> &moved) override {
    Requests requests;
    for (const Lane &lane : lanes)
      for (const Message &message : lane.messages)
        post(requests, lane.sends, message, MessageKind::stream);
    endpoint.await(requests.handles, moved);
  }
  std::int64_t endCall(std::chrono::nanoseconds) override {
    return std::exchange(sentBytes, 0);
  }

private:
  void post(Requests &requests, bool sends, const Message &message,
            MessageKind kind) {
    if (message.bytes > 0)
      requests.handles.push_back(endpoint.post(sends, members[message.peer],
                                               group << 8 | std::uint32_t(kind),
                                               message.data, message.bytes));
  }

  relay::Endpoint &endpoint;
  const std::vector<int> members;
  const std::uint32_t group;
  std::int64_t sentBytes = 0;
};

class RelayBeacon final : public Beacon {
public:
  RelayBeacon(Sites &sites, std::unique_ptr<Beacon> inside, std::uint32_t flow)
      : sites(sites), inside(std::move(inside)), flow(flow) {}

  void send(int rank, const void *data, std::size_t bytes) override {
    if (int place = placeOf(rank, sites.neighbours); place >= 0)
      return inside->send(place, data, bytes);
    sites.endpoint.sendDatagram(rank, flow,
                                {static_cast<const char *>(data), bytes});
  }
  int receive(void *data, std::size_t bytes) override {
    int place = inside->receive(data, bytes);
    return place >= 0 ? sites.neighbours[place]
                      : sites.endpoint.receiveDatagram(flow, data, bytes);
  }

private:
  Sites &sites;
  const std::unique_ptr<Beacon> inside;
  const std::uint32_t flow;
};

} // namespace

std::optional<Sites::Layout>
Sites::Layout::fromEnvironment(std::vector<int> &ranks) {
  const char *given = std::getenv(kSitesVariable);
  if (!given)
    return std::nullopt;
  Layout layout{std::vector<int>(ranks.size())};
  std::istringstream text(given);
  text >> layout.own;
  for (int rank : ranks)
    text.ignore() >> layout.siteOfRank[rank];
  if (text.fail() || !text.eof() || ranks.size() > UINT16_MAX)
    throw Error(
        std::string(kSitesVariable) + " does not list the " +
        std::to_string(ranks.size()) +
        " ranks of this program; unset it, as only partita train sets it");
  std::vector<int> neighbours = layout.ranksOf(layout.own);
  for (int &rank : ranks)
    rank = placeOf(rank, neighbours);
  std::erase(ranks, -1);
  return layout;
}

std::vector<int> Sites::Layout::ranksOf(int site) const {
  std::vector<int> ranks;
  for (int rank = 0; rank < int(siteOfRank.size()); ++rank)
    if (siteOfRank[rank] == site)
      ranks.push_back(rank);
  return ranks;
}

Sites::Sites(Layout given, std::unique_ptr<World> job,
             const std::string &socket, const Failure &failure)
    : World(given.ranksOf(given.own).at(job->rank),
            int(given.siteOfRank.size())),
      layout(std::move(given)), neighbours(layout.ranksOf(layout.own)),
      site(std::move(job)), endpoint(socket, rank, size, failure) {
  for (int each = 0; each < size; ++each)
    if (leaderOf(each) == each)
      leaders.push_back(each);
}

int Sites::leaderOf(int member) const {
  return placeOf(layout.siteOfRank[member], layout.siteOfRank);
}

bool Sites::areHere(const std::vector<int> &ranks) const {
  return std::all_of(ranks.begin(), ranks.end(), [this](int each) {
    return layout.siteOfRank[each] == layout.own;
  });
}

void Sites::together(const std::function<void()> &work) {
  std::int64_t isLost = endpoint.hasGivenUp();
  try {
    work();
  } catch (const SitesLost &) {
    isLost = 1;
  }
  site->maximum(&isLost, 1);
  if (isLost)
    throw SitesLost();
}

void Sites::pass(bool sends, int peer, void *data, std::size_t bytes) {
  if (bytes > 0)
    endpoint.await({endpoint.post(sends, peer, /*flow=*/0, data, bytes)},
                   [] {});
}

std::vector<std::vector<std::byte>>
Sites::collect(const void *data, std::size_t bytes,
               const std::vector<int> &receivers) {
  // A part grows as its bytes arrive, whatever size was announced.
  constexpr std::uint64_t kGrowth = 1 << 20;
  std::vector<std::vector<std::byte>> own = site->gather(data, bytes), all;
  std::string packed;
  for (const std::vector<std::byte> &part : own) {
    std::uint64_t count = part.size();
    packed.append(reinterpret_cast<const char *>(&count), sizeof(count));
    packed.append(reinterpret_cast<const char *>(part.data()), count);
  }
  together([&] {
    std::vector<std::uint64_t> sends;
    for (int receiver : receivers)
      if (receiver != rank && !packed.empty())
        sends.push_back(endpoint.post(/*sends=*/true, receiver, /*flow=*/0,
                                      packed.data(), packed.size()));
    all.resize(placeOf(rank, receivers) >= 0 ? size : 0);
    for (int each = 0; each < int(all.size()); ++each) {
      std::uint64_t count = 0;
      if (leaderOf(each) == rank)
        all[each] = std::move(own[placeOf(each, neighbours)]);
      else
        pass(/*sends=*/false, leaderOf(each), &count, sizeof(count));
      for (std::uint64_t done = 0; done < count; done += kGrowth) {
        all[each].resize(std::min(count, done + kGrowth));
        pass(/*sends=*/false, leaderOf(each), &all[each][done],
             all[each].size() - done);
      }
    }
    endpoint.await(sends, [] {});
  });
  return all;
}

std::vector<std::vector<std::byte>> Sites::gather(const void *data,
                                                  std::size_t bytes) {
  return collect(data, bytes, /*receivers=*/{0});
}

void Sites::reduce(void *values, int count, DType type, Reduction reduction) {
  std::size_t bytes = count * sizeOf(type);
  std::vector<std::vector<std::byte>> all = collect(values, bytes, leaders);
  std::vector<const void *> parts;
  for (const std::vector<std::byte> &part : all) {
    if (part.size() != bytes)
      throw Error("another site has sent " + std::to_string(part.size()) +
                  " bytes, expected " + std::to_string(bytes));
    parts.push_back(part.data());
  }
  if (!parts.empty())
    combineInOrder(values, parts, count, type, reduction);
  site->broadcast(values, bytes, /*root=*/0);
}

void Sites::maximum(std::int64_t *values, int count) {
  reduce(values, count, DType::i64, Reduction::max);
}

void Sites::sum(double *values, int count) {
  reduce(values, count, DType::f64, Reduction::sum);
}

void Sites::broadcast(void *data, std::size_t bytes, int root) {
  together([&] {
    for (int leader : leaders)
      if (leader != leaderOf(root) && (rank == root || rank == leader))
        pass(rank == root, rank == root ? leader : root, data, bytes);
  });
  site->broadcast(data, bytes, std::max(placeOf(root, neighbours), 0));
}

std::unique_ptr<Communicator>
Sites::communicator(const std::vector<int> &members) {
  std::uint32_t group = numGroups++;
  // Collectives save bytes between nodes, so each site counts as one.
  std::vector<int> places, sites, nodes = nodesByEnvironment(size);
  for (int member : members) {
    places.push_back(placeOf(member, neighbours));
    sites.push_back((nodes.empty() ? layout.siteOfRank : nodes)[member]);
  }
  if (areHere(members))
    return site->communicator(places);
  // The groups of other ranks may lie inside the site, which makes them
  // together.
  site->communicator({site->rank});
  return makeCommunicatorOver(
      std::make_unique<RelayChannel>(endpoint, members, group),
      placeOf(rank, members), sites);
}

std::unique_ptr<Beacon> Sites::extend(std::unique_ptr<Beacon> inside) {
  std::uint32_t flow = numGroups++;
  return inside ? std::make_unique<RelayBeacon>(*this, std::move(inside), flow)
                : nullptr;
}

void partita::acrossSites(World &world, const std::function<void()> &work) {
  auto *sites = dynamic_cast<Sites *>(&world);
  sites ? sites->together(work) : work();
}

void partita::restoringAfter(const std::function<void()> &work,
                             const std::function<void()> &restore) {
  try {
    work();
  } catch (const SitesLost &) {
    restore();
    throw;
  }
  restore();
}
