//===- RelayChannelTest.cpp - The backend between sites -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Sites are groups of threads, and a pair of sockets stands for ssh.
//
//===----------------------------------------------------------------------===//

#include "ChannelCases.h"
#include "comm/relay/Router.h"
#include "comm/relay/Sites.h"

#include "gtest/gtest.h"
#include <filesystem>
#include <numeric>
#include <sys/socket.h>

using namespace partita;
using namespace partita::relay;

namespace {

class Network {
public:
  /// A router of a site is replaced after `lifetime` rounds, with all that it
  /// holds.
  Network(int ranks, int siteSize, int lifetime = INT32_MAX)
      : numSites((ranks - 1) / siteSize + 1) {
    EXPECT_TRUE(mkdtemp(folder.data()));
    for (int rank = 0; rank < ranks; ++rank)
      layout.siteOfRank.push_back(rank / siteSize);
    routers.emplace_back([this, listener = listenAt(socketOf(-1))]() mutable {
      for (Router router(std::move(listener), numSites); !isOver;)
        router.serve();
    });
    for (int site = 0; site < numSites; ++site)
      routers.emplace_back([=, this] {
        for (; !isOver; ++numRouters) {
          Router router(listenAt(socketOf(site)),
                        FrameStream(connectTo(socketOf(-1))));
          for (int round = 0; !isOver && (site > 0 || round < lifetime);
               ++round)
            router.serve();
        }
      });
  }

  ~Network() {
    isOver = true;
    for (std::thread &router : routers)
      router.join();
    std::filesystem::remove_all(folder);
  }

  void run(const std::function<void(Sites &, ChannelRank &)> &body) {
    std::vector<std::thread> ranks;
    for (int site = 0; site < numSites; ++site)
      for (auto &job :
           makeThreadWorlds(int(layout.ranksOf(site).size()), failure))
        ranks.emplace_back([&, site, job = std::move(job)]() mutable {
          Sites world({layout.siteOfRank, site}, std::move(job), socketOf(site),
                      failure);
          auto device = makeCpuDevice(world.rank, {}, failure);
          auto compute = device->makeCompute();
          auto comm = device->makeComm(*compute);
          ChannelRank self(world, *compute, *comm);
          try {
            body(world, self);
          } catch (const std::exception &error) {
            failure.raise(world.rank, error.what());
          }
          comm->finish();
        });
    for (std::thread &rank : ranks)
      rank.join();
    EXPECT_EQ(failure.message(), "");
  }

  std::atomic<int> numRouters{0};

private:
  std::string socketOf(int site) const {
    return folder + "/" + std::to_string(site);
  }

  const int numSites;
  std::string folder = "/tmp/partita-XXXXXX";
  Sites::Layout layout;
  Failure failure;
  std::atomic<bool> isOver{false};
  std::vector<std::thread> routers;
};

void expectConformance(int ranks, int siteSize, bool areNodes = false) {
  // Only the cases of the algorithms know the order of sums on several nodes.
  setenv("PARTITA_NODE_SIZE",
         std::to_string(areNodes ? siteSize : ranks).c_str(), /*replace=*/1);
  Network(ranks, siteSize).run([=](Sites &world, ChannelRank &self) {
    for (const ChannelCase &each : areNodes ? algorithmCases() : channelCases())
      try {
        each.run(self);
        self.comm.sync();
        world.barrier();
      } catch (const Error &error) {
        throw Error(each.name + std::string(": ") + error.what());
      }
  });
  unsetenv("PARTITA_NODE_SIZE");
}

TEST(RelayChannel, ConformsOn2) { expectConformance(2, 1); }
TEST(RelayChannel, ConformsOn3InUnequalSites) { expectConformance(3, 2); }
TEST(RelayChannel, ConformsOn4) { expectConformance(4, 1); }
TEST(RelayChannel, ConformsOn5InNodesOf2) {
  expectConformance(5, 2, /*areNodes=*/true);
}
TEST(RelayChannel, ConformsOn7InSitesOf3) { expectConformance(7, 3); }

TEST(RelayChannel, BrokenStreamsLoseNoByte) {
  Network network(/*ranks=*/3, /*siteSize=*/1, /*lifetime=*/100);
  network.run([](Sites &world, ChannelRank &self) {
    std::vector<std::int64_t> values(3'000'000), sums = values;
    std::iota(values.begin(), values.end(), world.rank);
    std::generate(sums.begin(), sums.end(),
                  [sum = 0]() mutable { return sum += 3; });
    std::vector<std::int64_t> first = values;
    world.broadcast(first.data(), first.size() * sizeof(first[0]), /*root=*/2);
    EXPECT_EQ(first.back(), 3'000'001);
    self.group({0, 1, 2}).allReduce(
        self.comm, values.data(), std::int64_t(values.size()), Reduction::sum);
    self.comm.sync();
    EXPECT_TRUE(values == sums);
  });
  EXPECT_GT(network.numRouters, 2);
}

TEST(RelayChannel, ASiteHearsOfALossTogetherAndGoesOn) {
  Network(/*ranks=*/5, /*siteSize=*/2).run([](Sites &world, ChannelRank &) {
    double calls = 0;
    try {
      for (; world.rank < 4 || calls < 10; ++calls)
        world.barrier();
      world.endpoint.sever();
    } catch (const SitesLost &) {
      double both = calls;
      world.site->sum(&both, 1);
      EXPECT_EQ(both, 2 * calls);
    }
    EXPECT_GE(calls, 9);
  });
}

TEST(RelayChannel, SkipsABannerAndRefusesAHugeFrame) {
  int ends[2];
  ASSERT_EQ(socketpair(AF_UNIX, SOCK_STREAM, 0, ends), 0);
  Descriptor raw(ends[0]);
  FrameStream sender(raw), receiver{Descriptor(ends[1])};
  ASSERT_EQ(write(raw.get(), "Welcome\n", 8), 8);
  sender.put({{}, "payload"});
  sender.flush();
  Header huge{Header::data, /*attempt=*/0, /*bytes=*/UINT32_MAX};
  ASSERT_GT(write(raw.get(), &huge, sizeof(huge)), 0);
  receiver.fill();
  EXPECT_EQ(receiver.take().value_or(Frame()).payload, "payload");
  EXPECT_FALSE(receiver.take());
  EXPECT_TRUE(receiver.isBroken());
}

} // namespace
