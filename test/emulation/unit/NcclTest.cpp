//===- NcclTest.cpp - Collectives between ranks and faults ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Ranks are threads here; programs under mpirun show that they may be
// processes.
//
//===----------------------------------------------------------------------===//

#include "Testing.h"

#include "nccl.h"

#include <array>
#include <chrono>
#include <cstring>
#include <future>
#include <numeric>
#include <thread>

using namespace emulation::testing;

namespace {

#define EXPECT_NCCL(call) EXPECT_EQ(ncclSuccess, (call))

/// Returns when the communicator has settled.
ncclResult_t settle(ncclComm_t comm) {
  ncclResult_t status = ncclInProgress;
  while (ncclCommGetAsyncError(comm, &status) == ncclSuccess &&
         status == ncclInProgress)
    std::this_thread::sleep_for(std::chrono::microseconds(50));
  return status;
}

/// One rank, on a device of its own.
struct Rank {
  Rank(int rank, int ranks, const std::vector<ncclUniqueId> &ids)
      : rank(rank), ranks(ranks) {
    for (const ncclUniqueId &id : ids) {
      ncclConfig_t config = NCCL_CONFIG_INITIALIZER;
      config.blocking = 0;
      comms.push_back(nullptr);
      EXPECT_EQ(ncclInProgress, ncclCommInitRankConfig(&comms.back(), ranks, id,
                                                       rank, &config));
      EXPECT_NCCL(settle(comms.back()));
    }
  }
  ~Rank() {
    stream.sync();
    for (ncclComm_t comm : comms) {
      ncclCommFinalize(comm);
      EXPECT_NCCL(settle(comm));
      EXPECT_NCCL(ncclCommDestroy(comm));
    }
  }

  /// Waits until the last call has been issued, as programs have to.
  void issued(ncclResult_t status) const {
    if (status == ncclInProgress)
      status = settle(comms.front());
    EXPECT_NCCL(status);
  }

  int rank, ranks;
  OwnStream stream;
  std::vector<ncclComm_t> comms;
};

/// Calls body(rank) on the threads of all ranks.
void onRanks(int ranks, const std::function<void(Rank &)> &body,
             int communicators = 1) {
  std::vector<ncclUniqueId> ids(communicators);
  for (ncclUniqueId &id : ids)
    EXPECT_NCCL(ncclGetUniqueId(&id));
  std::vector<std::thread> threads;
  for (int rank = 0; rank < ranks; ++rank)
    threads.emplace_back([&, rank] {
      EXPECT_CUDA(cudaSetDevice(rank));
      Rank self(rank, ranks, ids);
      body(self);
    });
  for (std::thread &thread : threads)
    thread.join();
}

/// What a rank begins with.
template <typename T> std::vector<T> valuesOf(int rank, std::size_t count) {
  std::vector<T> values(count);
  for (std::size_t i = 0; i < count; ++i)
    values[i] =
        static_cast<T>((i * 7 + static_cast<std::size_t>(rank)) % 5 + 1);
  return values;
}

/// Sizes of one piece and of several.
constexpr std::size_t kCounts[] = {1, 1000, 300000};

template <typename T> struct TypeOf;
template <> struct TypeOf<std::uint8_t> {
  static constexpr ncclDataType_t value = ncclUint8;
};
template <> struct TypeOf<std::int32_t> {
  static constexpr ncclDataType_t value = ncclInt32;
};
template <> struct TypeOf<std::int64_t> {
  static constexpr ncclDataType_t value = ncclInt64;
};
template <> struct TypeOf<float> {
  static constexpr ncclDataType_t value = ncclFloat32;
};
template <> struct TypeOf<double> {
  static constexpr ncclDataType_t value = ncclFloat64;
};

template <typename T>
T reduced(ncclRedOp_t operation, int ranks, std::size_t i) {
  T result = valuesOf<T>(0, i + 1)[i];
  for (int rank = 1; rank < ranks; ++rank) {
    T value = static_cast<T>((i * 7 + static_cast<std::size_t>(rank)) % 5 + 1);
    result = operation == ncclSum    ? static_cast<T>(result + value)
             : operation == ncclProd ? static_cast<T>(result * value)
             : operation == ncclMax  ? std::max(result, value)
                                     : std::min(result, value);
  }
  return result;
}

template <typename T> class NcclTypes : public ::testing::Test {};
using Types =
    ::testing::Types<std::uint8_t, std::int32_t, std::int64_t, float, double>;
TYPED_TEST_SUITE(NcclTypes, Types);

TYPED_TEST(NcclTypes, reductions) {
  using T = TypeParam;
  for (ncclRedOp_t operation : {ncclSum, ncclProd, ncclMax, ncclMin})
    onRanks(3, [&](Rank &self) {
      constexpr std::size_t kCount = 100;
      ncclDataType_t type = TypeOf<T>::value;
      Array<T> all(valuesOf<T>(self.rank, kCount));
      Array<T> one(valuesOf<T>(self.rank, kCount)), result(kCount);
      Array<T> parts(valuesOf<T>(self.rank, 3 * kCount)), part(kCount);
      self.issued(ncclAllReduce(all.data(), all.data(), kCount, type, operation,
                                self.comms[0], self.stream));
      self.issued(ncclReduce(one.data(), result.data(), kCount, type, operation,
                             2, self.comms[0], self.stream));
      self.issued(ncclReduceScatter(parts.data(), part.data(), kCount, type,
                                    operation, self.comms[0], self.stream));
      std::vector<T> ofAll = all.get(self.stream);
      std::vector<T> ofOne = result.get(self.stream);
      std::vector<T> ofPart = part.get(self.stream);
      std::size_t begin = static_cast<std::size_t>(self.rank) * kCount;
      for (std::size_t i = 0; i < kCount; ++i) {
        ASSERT_EQ(ofAll[i], reduced<T>(operation, 3, i)) << "at " << i;
        ASSERT_EQ(ofPart[i], reduced<T>(operation, 3, begin + i));
        if (self.rank == 2) {
          ASSERT_EQ(ofOne[i], reduced<T>(operation, 3, i));
        }
      }
    });
}

TEST(Nccl, collectives_of_all_sizes) {
  for (int ranks : {1, 2, 4})
    for (std::size_t count : kCounts)
      onRanks(ranks, [&](Rank &self) {
        auto own = static_cast<std::size_t>(self.rank);
        auto every = static_cast<std::size_t>(ranks);
        Array<float> sum(valuesOf<float>(self.rank, count));
        Array<float> same(valuesOf<float>(self.rank, count));
        Array<float> gathered(count * every);
        EXPECT_CUDA(cudaMemcpyAsync(gathered.data() + own * count, same.data(),
                                    same.bytes(), cudaMemcpyDeviceToDevice,
                                    self.stream));
        self.issued(ncclAllGather(gathered.data() + own * count,
                                  gathered.data(), count, ncclFloat32,
                                  self.comms[0], self.stream));
        self.issued(ncclAllReduce(sum.data(), sum.data(), count, ncclFloat32,
                                  ncclSum, self.comms[0], self.stream));
        self.issued(ncclBroadcast(same.data(), same.data(), count * 4,
                                  ncclUint8, ranks - 1, self.comms[0],
                                  self.stream));
        EXPECT_EQ(same.get(self.stream), valuesOf<float>(ranks - 1, count));
        std::vector<float> all = gathered.get(self.stream);
        std::vector<float> total(count, 0.0f);
        for (int rank = 0; rank < ranks; ++rank) {
          std::vector<float> part = valuesOf<float>(rank, count);
          EXPECT_EQ(0, std::memcmp(all.data() +
                                       static_cast<std::size_t>(rank) * count,
                                   part.data(), count * sizeof(float)));
          for (std::size_t i = 0; i < count; ++i)
            total[i] += part[i];
        }
        EXPECT_EQ(sum.get(self.stream), total);
      });
}

TEST(Nccl, messages_of_a_group_go_at_once) {
  // Everybody to everybody else, in an order that would block one by one.
  for (std::size_t count : kCounts)
    onRanks(4, [&](Rank &self) {
      Array<float> out(valuesOf<float>(self.rank, count)), in(4 * count);
      EXPECT_NCCL(ncclGroupStart());
      for (int peer = 0; peer < 4; ++peer) {
        EXPECT_NCCL(ncclSend(out.data(), count, ncclFloat32, peer,
                             self.comms[0], self.stream));
        EXPECT_NCCL(ncclRecv(in.data() + static_cast<std::size_t>(peer) * count,
                             count, ncclFloat32, peer, self.comms[0],
                             self.stream));
      }
      self.issued(ncclGroupEnd());
      std::vector<float> all = in.get(self.stream), expected;
      for (int peer = 0; peer < 4; ++peer)
        for (float value : valuesOf<float>(peer, count))
          expected.push_back(value);
      EXPECT_EQ(all, expected);
    });
}

TEST(Nccl, messages_between_two_keep_their_order) {
  onRanks(2, [&](Rank &self) {
    Array<int> data(std::vector<int>{self.rank, self.rank + 10});
    EXPECT_NCCL(ncclGroupStart());
    for (int i = 0; i < 2; ++i)
      EXPECT_NCCL(self.rank == 0 ? ncclSend(data.data() + i, 1, ncclInt32, 1,
                                            self.comms[0], self.stream)
                                 : ncclRecv(data.data() + i, 1, ncclInt32, 0,
                                            self.comms[0], self.stream));
    self.issued(ncclGroupEnd());
    EXPECT_EQ(data.get(self.stream), (std::vector<int>{0, 10}));
  });
}

TEST(Nccl, groups_of_collectives) {
  onRanks(3, [&](Rank &self) {
    Array<int> data(std::vector<int>(3, self.rank));
    EXPECT_NCCL(ncclGroupStart());
    EXPECT_NCCL(ncclGroupStart());
    for (int root = 0; root < 3; ++root)
      EXPECT_NCCL(ncclBroadcast(data.data() + root, data.data() + root, 1,
                                ncclInt32, root, self.comms[0], self.stream));
    EXPECT_NCCL(ncclGroupEnd());
    self.issued(ncclGroupEnd());
    EXPECT_EQ(data.get(self.stream), (std::vector<int>{0, 1, 2}));
    // An empty group is none.
    EXPECT_NCCL(ncclGroupStart());
    EXPECT_NCCL(ncclGroupEnd());
  });
}

TEST(Nccl, aborting_ends_what_waits) {
  // An abort on one side is enough.
  std::promise<void> hasWaited;
  std::shared_future<void> waited = hasWaited.get_future().share();
  onRanks(
      2,
      [&](Rank &self) {
        Array<int> data(4);
        ncclUniqueId id;
        ncclComm_t alone = nullptr;
        ncclConfig_t config = NCCL_CONFIG_INITIALIZER;
        config.blocking = 0;
        EXPECT_NCCL(ncclGetUniqueId(&id));
        // Nobody else comes.
        EXPECT_EQ(ncclInProgress,
                  ncclCommInitRankConfig(&alone, 2, id, 0, &config));
        EXPECT_NCCL(ncclCommAbort(alone));
        if (self.rank == 0) {
          ncclResult_t status =
              ncclAllReduce(data.data(), data.data(), 4, ncclInt32, ncclSum,
                            self.comms[1], self.stream);
          if (status == ncclInProgress)
            status = settle(self.comms[1]);
          EXPECT_NCCL(status);
          EXPECT_EQ(cudaErrorNotReady, cudaStreamQuery(self.stream));
          hasWaited.set_value();
        }
        waited.wait();
        EXPECT_NCCL(ncclCommAbort(self.comms[1]));
        self.comms.pop_back();
        self.stream.sync();
      },
      /*communicators=*/2);
}

TEST(Nccl, two_ranks_on_one_device_are_refused) {
  ncclUniqueId id;
  EXPECT_NCCL(ncclGetUniqueId(&id));
  std::vector<std::thread> threads;
  for (int rank = 0; rank < 2; ++rank)
    threads.emplace_back([&, rank] {
      ncclComm_t comm = nullptr;
      ncclConfig_t config = NCCL_CONFIG_INITIALIZER;
      EXPECT_EQ(ncclInvalidUsage,
                ncclCommInitRankConfig(&comm, 2, id, rank, &config));
      EXPECT_EQ(std::string(ncclGetLastError(comm)),
                "Duplicate GPU detected : rank 0 and rank 1");
      EXPECT_NCCL(ncclCommAbort(comm));
    });
  for (std::thread &thread : threads)
    thread.join();
}

//===----------------------------------------------------------------------===//
// Faults
//===----------------------------------------------------------------------===//

/// Ranks that make one call each, or none.
using OneCall = std::function<ncclResult_t(Rank &, int *data)>;
void makeCalls(int ranks, const OneCall &call, const char *patience = "60000") {
  set("PATIENCE", patience);
  onRanks(ranks, [&](Rank &self) {
    Array<int> data(std::vector<int>(64, self.rank));
    self.issued(call(self, data.data()));
    self.stream.sync();
  });
}

TEST(NcclFault, a_lonely_collective) {
  expectFault(
      [] {
        makeCalls(
            3,
            [](Rank &self, int *data) {
              return self.rank == 1
                         ? ncclSuccess
                         : ncclAllReduce(data, data, 8, ncclInt32, ncclSum,
                                         self.comms[0], self.stream);
            },
            "500");
      },
      "all streams: nothing has moved for 0.5 s\n"
      "  stream 1 of device 0: ncclAllReduce of 8 ncclInt32, ncclSum as rank 0 "
      "of 3 of the communicator partita-emulation-[0-9]+-1: rank 0 is in call "
      "1, ncclAllReduce of 8 ncclInt32, ncclSum; rank 1 has made 0 calls; rank "
      "2 is in call 1, ncclAllReduce of 8 ncclInt32, ncclSum\n");
}

TEST(NcclFault, different_counts) {
  expectFault(
      [] {
        makeCalls(2, [](Rank &self, int *data) {
          return ncclAllReduce(data, data, self.rank == 0 ? 8 : 9, ncclInt32,
                               ncclSum, self.comms[0], self.stream);
        });
      },
      "ncclAllReduce: the ranks of the communicator partita-emulation-[0-9]+-1 "
      "disagree: rank 0 makes ncclAllReduce of 8 ncclInt32, "
      "ncclSum; rank 1 "
      "makes ncclAllReduce of 9 ncclInt32, ncclSum");
}

TEST(NcclFault, different_types) {
  expectFault(
      [] {
        makeCalls(2, [](Rank &self, int *data) {
          return ncclAllReduce(data, data, 8,
                               self.rank == 0 ? ncclInt32 : ncclFloat32,
                               ncclSum, self.comms[0], self.stream);
        });
      },
      "the ranks .* disagree: rank 0 makes ncclAllReduce of 8 ncclInt32, "
      "ncclSum; rank 1 "
      "makes ncclAllReduce of 8 ncclFloat32, ncclSum");
}

TEST(NcclFault, different_operations) {
  expectFault(
      [] {
        makeCalls(2, [](Rank &self, int *data) {
          return ncclReduce(data, data, 8, ncclInt32,
                            self.rank == 0 ? ncclMax : ncclMin, 0,
                            self.comms[0], self.stream);
        });
      },
      "the ranks .* disagree: rank 0 makes ncclReduce of 8 ncclInt32, ncclMax, "
      "root 0; rank "
      "1 makes ncclReduce of 8 ncclInt32, ncclMin, root 0");
}

TEST(NcclFault, different_roots) {
  expectFault(
      [] {
        makeCalls(2, [](Rank &self, int *data) {
          return ncclBroadcast(data, data, 8, ncclInt32, self.rank,
                               self.comms[0], self.stream);
        });
      },
      "ncclBroadcast: the ranks .*rank 0 makes ncclBroadcast of 8 ncclInt32, "
      "root 0; rank 1 makes ncclBroadcast of 8 ncclInt32, root 1");
}

TEST(NcclFault, different_collectives) {
  expectFault(
      [] {
        makeCalls(2, [](Rank &self, int *data) {
          return self.rank == 0
                     ? ncclAllReduce(data, data, 8, ncclInt32, ncclSum,
                                     self.comms[0], self.stream)
                     : ncclAllGather(data + 8, data, 8, ncclInt32,
                                     self.comms[0], self.stream);
        });
      },
      "rank 0 makes ncclAllReduce of 8 ncclInt32, ncclSum; rank 1 makes "
      "ncclAllGather of 8 ncclInt32");
}

TEST(NcclFault, different_groups) {
  expectFault(
      [] {
        makeCalls(2, [](Rank &self, int *data) {
          ncclGroupStart();
          for (int root = 0; root < 2 - self.rank; ++root)
            ncclBroadcast(data, data, 8, ncclInt32, root, self.comms[0],
                          self.stream);
          return ncclGroupEnd();
        });
      },
      "rank 0 makes ncclBroadcast of 8 ncclInt32, root 0, 1. of the 2 "
      "collectives of its group; rank 1 makes ncclBroadcast of 8 ncclInt32, "
      "root 0");
}

TEST(NcclFault, different_messages) {
  expectFault(
      [] {
        makeCalls(2, [](Rank &self, int *data) {
          return self.rank == 0 ? ncclSend(data, 8, ncclInt32, 1, self.comms[0],
                                           self.stream)
                                : ncclRecv(data, 7, ncclInt32, 0, self.comms[0],
                                           self.stream);
        });
      },
      "ncclRecv: rank 1 of the communicator .* makes ncclRecv of 7 ncclInt32 "
      "from rank 0, while rank 0 makes ncclSend of 8 ncclInt32 to rank 1");
}

/// Two ranks make one call each. A rank captures it `captures[rank]` times and
/// launches the last graph; if that is 0, it makes the call directly.
void makeCapturedCalls(std::array<int, 2> captures, const OneCall &call) {
  onRanks(2, [&](Rank &self) {
    Array<int> data(std::vector<int>(64, self.rank));
    if (captures[self.rank] == 0)
      self.issued(call(self, data.data()));
    for (int i = 1; i <= captures[self.rank]; ++i) {
      OwnGraph graph(self.stream,
                     [&] { self.issued(call(self, data.data())); });
      if (i < captures[self.rank])
        continue;
      EXPECT_CUDA(cudaGraphLaunch(graph, self.stream));
      self.stream.sync();
    }
    self.stream.sync();
  });
}

ncclResult_t sumEight(Rank &self, int *data) {
  return ncclAllReduce(data, data, 8, ncclInt32, ncclSum, self.comms[0],
                       self.stream);
}

ncclResult_t sendEight(Rank &self, int *data) {
  return self.rank == 0
             ? ncclSend(data, 8, ncclInt32, 1, self.comms[0], self.stream)
             : ncclRecv(data, 8, ncclInt32, 0, self.comms[0], self.stream);
}

TEST(Nccl, calls_that_all_ranks_capture) {
  makeCapturedCalls({1, 1}, sumEight);
  makeCapturedCalls({2, 2}, sendEight);
}

TEST(NcclFault, a_collective_that_one_rank_captures) {
  expectFault([] { makeCapturedCalls({0, 1}, sumEight); },
              "the ranks .* disagree: rank 0 makes ncclAllReduce of 8 "
              "ncclInt32, ncclSum; "
              "rank 1 makes ncclAllReduce of 8 ncclInt32, ncclSum, in a graph "
              "as captured call 1");
}

TEST(NcclFault, graphs_of_different_captures) {
  expectFault([] { makeCapturedCalls({2, 1}, sumEight); },
              "the ranks .* disagree: rank 0 makes .* as captured call 2; rank "
              "1 makes .* "
              "as captured call 1");
}

TEST(NcclFault, a_message_that_one_side_captures) {
  expectFault(
      [] { makeCapturedCalls({1, 0}, sendEight); },
      "rank 1 .* makes ncclRecv of 8 ncclInt32 from rank 0, while rank 0 makes "
      "ncclSend of 8 ncclInt32 to rank 1, in a graph");
}

/// Each of two ranks sends to the other and then receives from it.
ncclResult_t sendThenReceive(Rank &self, int *data, bool asGroup) {
  int peer = 1 - self.rank;
  if (asGroup)
    ncclGroupStart();
  self.issued(ncclSend(data, 8, ncclInt32, peer, self.comms[0], self.stream));
  ncclResult_t status =
      ncclRecv(data + 8, 8, ncclInt32, peer, self.comms[0], self.stream);
  return asGroup ? ncclGroupEnd() : status;
}

TEST(Nccl, the_first_message_waits_for_the_peer_and_later_ones_do_not) {
  std::promise<void> hasLooked, hasSentAgain;
  onRanks(2, [&](Rank &self) {
    Array<int> data(std::vector<int>(8, self.rank + 1));
    if (self.rank == 1) {
      hasLooked.get_future().wait();
      self.issued(sendEight(self, data.data()));
      hasSentAgain.get_future().wait();
      self.issued(sendEight(self, data.data()));
      EXPECT_EQ(data.get(self.stream), std::vector<int>(8, 1));
      return;
    }
    EXPECT_EQ(ncclInProgress, sendEight(self, data.data()));
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
    ncclResult_t status = ncclSuccess;
    EXPECT_NCCL(ncclCommGetAsyncError(self.comms[0], &status));
    EXPECT_EQ(ncclInProgress, status);
    hasLooked.set_value();
    self.issued(status);
    // The host goes on now, but the stream waits for the receive.
    self.issued(sendEight(self, data.data()));
    EXPECT_EQ(cudaErrorNotReady, cudaStreamQuery(self.stream));
    hasSentAgain.set_value();
    self.stream.sync();
  });
}

TEST(Nccl, ranks_that_both_send_first_in_a_group) {
  onRanks(2, [](Rank &self) {
    Array<int> data(std::vector<int>(16, self.rank));
    self.issued(sendThenReceive(self, data.data(), /*asGroup=*/true));
    std::vector<int> expected(8, self.rank);
    expected.resize(16, 1 - self.rank);
    EXPECT_EQ(data.get(self.stream), expected);
  });
}

TEST(NcclFault, ranks_that_both_send_first) {
  expectFault(
      [] {
        makeCalls(
            2,
            [](Rank &self, int *data) {
              self.issued(sendThenReceive(self, data, /*asGroup=*/true));
              return sendThenReceive(self, data, /*asGroup=*/false);
            },
            "300");
      },
      "all streams: nothing has moved for 0.3 s\n"
      "  stream 1 of device 0: ncclSend of 8 ncclInt32 to rank 1 .*rank 1 is "
      "in call 2, ncclSend of 8 ncclInt32 to rank 0");
}

TEST(NcclFault, a_connection_serves_one_direction) {
  expectFault(
      [] {
        makeCalls(
            2,
            [](Rank &self, int *data) {
              self.issued(sendEight(self, data));
              return self.rank == 0 ? ncclSuccess
                                    : ncclSend(data, 8, ncclInt32, 0,
                                               self.comms[0], self.stream);
            },
            "300");
      },
      "all streams: .*"
      "the host waits for the connection of its first ncclSend of 8 ncclInt32 "
      "to rank 0 as rank 1 of 2");
}

TEST(NcclFault, a_message_that_nobody_receives) {
  expectFault(
      [] {
        makeCalls(
            2,
            [](Rank &self, int *data) {
              self.issued(sendEight(self, data));
              return self.rank == 0 ? sendEight(self, data) : ncclSuccess;
            },
            "500");
      },
      "all streams: nothing has moved for 0.5 s\n"
      "  stream 1 of device 0: ncclSend of 8 ncclInt32 to rank 1 as rank 0 of "
      "2 of the communicator .*rank 1 has made 1 calls");
}

TEST(NcclFault, two_communicators_in_different_orders) {
  expectFault(
      [] {
        set("PATIENCE", "500");
        onRanks(
            2,
            [](Rank &self) {
              Array<int> data(8);
              for (int i = 0; i < 2; ++i)
                self.issued(ncclAllReduce(
                    data.data(), data.data(), 8, ncclInt32, ncclSum,
                    self.comms[self.rank == 0 ? i : 1 - i], self.stream));
              self.stream.sync();
            },
            /*communicators=*/2);
      },
      "all streams: nothing has moved for 0.5 s\n"
      "  stream 1 of device 0: ncclAllReduce .*emulation-[0-9]+-1: rank 0 is "
      "in "
      "call 1, .*; rank 1 has made 0 calls\n"
      "  stream 1 of device 1: ncclAllReduce .*emulation-[0-9]+-2: rank 0 has "
      "made 0 calls; rank 1 is in call 1, ");
}

TEST(NcclFault, a_rank_does_not_come) {
  expectFault(
      [] {
        set("PATIENCE", "300");
        ncclUniqueId id;
        ncclGetUniqueId(&id);
        ncclComm_t comm = nullptr;
        ncclConfig_t config = NCCL_CONFIG_INITIALIZER;
        ncclCommInitRankConfig(&comm, 3, id, 1, &config);
      },
      "all streams: nothing has moved for 0.3 s\n"
      "  ncclCommInitRankConfig as rank 1 of 3 of the communicator "
      "partita-emulation-[0-9]+-1: not yet there: rank 0 rank 2");
}

TEST(NcclFault, a_rank_comes_twice) {
  expectFault(
      [] {
        ncclUniqueId id;
        ncclGetUniqueId(&id);
        for (int i = 0; i < 2; ++i) {
          ncclComm_t comm = nullptr;
          ncclConfig_t config = NCCL_CONFIG_INITIALIZER;
          config.blocking = 0;
          ncclCommInitRankConfig(&comm, 3, id, 1, &config);
        }
      },
      "ncclCommInitRankConfig: found rank 1 a second time");
}

TEST(NcclFault, host_memory) {
  expectFault(
      [] {
        makeCalls(1, [](Rank &self, int *data) {
          int host[8] = {};
          return ncclAllReduce(host, data, 8, ncclInt32, ncclSum, self.comms[0],
                               self.stream);
        });
      },
      "ncclAllReduce: found send = 0x[0-9a-f]+ for 32 bytes, which lies in "
      "nothing");
}

TEST(NcclFault, buffers_that_overlap) {
  expectFault(
      [] {
        makeCalls(1, [](Rank &self, int *data) {
          return ncclAllReduce(data + 1, data, 8, ncclInt32, ncclSum,
                               self.comms[0], self.stream);
        });
      },
      "ncclAllReduce: found buffers at .* that overlap");
}

TEST(NcclFault, unknown_type_operation_and_root) {
  expectFault(
      [] {
        makeCalls(1, [](Rank &self, int *data) {
          return ncclAllReduce(data, data, 8, static_cast<ncclDataType_t>(5),
                               ncclSum, self.comms[0], self.stream);
        });
      },
      "ncclAllReduce: found ncclAllReduce of 8 type 5, ncclSum, expected a "
      "type and an operation that are emulated");
  expectFault(
      [] {
        makeCalls(1, [](Rank &self, int *data) {
          return ncclAllReduce(data, data, 8, ncclInt32,
                               static_cast<ncclRedOp_t>(4), self.comms[0],
                               self.stream);
        });
      },
      "found ncclAllReduce of 8 ncclInt32, operation 4, expected");
  expectFault(
      [] {
        makeCalls(1, [](Rank &self, int *data) {
          return ncclBroadcast(data, data, 8, ncclInt32, 1, self.comms[0],
                               self.stream);
        });
      },
      "ncclBroadcast: found rank 1, expected one of the 1 ranks");
}

TEST(NcclFault, a_group_that_was_not_begun) {
  expectFault([] { ncclGroupEnd(); },
              "ncclGroupEnd: found no group, expected ncclGroupStart before");
}

TEST(NcclFault, a_communicator_in_progress) {
  expectFault(
      [] {
        ncclUniqueId id;
        ncclGetUniqueId(&id);
        ncclComm_t comm = nullptr;
        ncclConfig_t config = NCCL_CONFIG_INITIALIZER;
        config.blocking = 0;
        ncclCommInitRankConfig(&comm, 2, id, 0, &config);
        ncclCommFinalize(comm);
      },
      "ncclCommFinalize: found a communicator whose last call is still in "
      "progress");
}

} // namespace
