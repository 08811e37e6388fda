//===- PipeTest.cpp - What goes wrong between stages ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "../RankThreads.h"
#include "../SilentGroup.h"
#include "../TestFolder.h"
#include "device/stream/AtOnceStream.h"
#include "trace/Watchdog.h"

using namespace partita;

namespace {

/// Returns the failure of two ranks that each issue one transfer.
std::string
failureOfTransfer(const std::function<PeerMessage(int, float *)> &messageOf,
                  bool compares) {
  float data[2][16] = {};
  return runOnGrid(
      {{"pipe", 2}},
      [&](Rank &rank, Traffic &) {
        rank.communicator({"pipe"}).transfer(
            rank.comm, {messageOf(rank.index, data[rank.index])});
        rank.comm.sync();
      },
      compares);
}

TEST(PipeTest, SwappedMicroBatchesAreNamed) {
  for (bool compares : {false, true}) {
    std::string text = failureOfTransfer(
        [](int self, float *data) -> PeerMessage {
          return {self == 0, 1 - self, data, DType::f32, 8, 5, self};
        },
        compares);
    EXPECT_TRUE(says(text, "rank 0 sends 8 f32 on channel 5 for micro-batch 0 "
                           "to rank 1, which expects 8 f32 on channel 5 for "
                           "micro-batch 1"))
        << text;
    EXPECT_EQ(bool(says(text, "--debug-collectives")), compares);
  }
}

TEST(PipeTest, RanksThatBothSendFirstAreNamed) {
  std::string text = failureOfTransfer(
      [](int self, float *data) -> PeerMessage {
        return {true, 1 - self, data, DType::f32, 8};
      },
      /*compares=*/true);
  EXPECT_TRUE(says(text, " sends 8 f32 to rank ")) << text;
  EXPECT_TRUE(says(text, ", which expects nothing")) << text;
}

TEST(PipeTest, AFailureEndsBothKindsOfWait) {
  for (bool isSend : {false, true})
    EXPECT_EQ(failureOfTransfer(
                  [&](int self, float *data) -> PeerMessage {
                    if (self == 0)
                      return {isSend, 1, data, DType::f32, 8};
                    std::this_thread::sleep_for(std::chrono::milliseconds(5));
                    throw Error("out of luck");
                  },
                  /*compares=*/false),
              "out of luck");
}

TEST(PipeTest, PeersOutsideTheGroupAreRefused) {
  for (int peer : {-1, 2})
    EXPECT_TRUE(says(failureOfTransfer(
                         [&](int, float *data) -> PeerMessage {
                           return {true, peer, data, DType::f32, 8};
                         },
                         /*compares=*/false),
                     "a transfer was given the peer " + std::to_string(peer)));
}

TEST(PipeTest, EndsThatDifferAreFoundAtTheStart) {
  std::string text = runOnGrid({{"pipe", 2}}, [](Rank &rank, Traffic &) {
    Pipe pipe(rank);
    if (rank.index == 0) {
      SendChannel out(pipe, 0, 0, "x", {{1, DType::f32, 8}});
      return pipe.connect();
    }
    ReceiveChannel in(pipe, 0, 1, "x", {{0, DType::bf16, 8}});
    pipe.connect();
  });
  EXPECT_TRUE(says(text, "rank 0 has other channels to rank 1")) << text;
}

TEST(PipeTest, ABackendWithoutMessagesSaysSo) {
  Failure failure;
  auto device = makeCpuDevice(0, {}, failure);
  AtOnceStream stream(*device);
  float value = 0;
  try {
    SilentGroup(0, {0, 1}).transfer(stream, {{true, 1, &value, DType::f32, 1}});
    ADD_FAILURE();
  } catch (const Error &error) {
    EXPECT_TRUE(says(error.what(), "implement Communicator::doTransfer"));
  }
}

/// A rank of a pipeline that is inside a transfer with the other one.
struct RankInTransfer {
  RankInTransfer(int rank, std::int64_t microBatch)
      : log(rank), group(rank, {0, 1}) {
    log.beginPhase("step", 3);
    log.stepDone(2);
    log.stage("backward", rank, microBatch);
    PeerMessages messages = {
        {true, 1 - rank, nullptr, DType::f32, 8, rank, 5, rank, "fc1"},
        {false, 1 - rank, nullptr, DType::f32, 8, 2, microBatch, rank, "fc2"}};
    IssuedCall call{"transfer", DType::u8, 64};
    call.messages = &messages;
    log.started(log.issued(group, call));
  }

  RankLog log;
  SilentGroup group;
};

TEST(PipeTest, TheWatchdogNamesStageAndMicroBatch) {
  RankInTransfer first(0, 4), second(1, 2);
  first.log.waitBegan(StreamRole::compute);
  auto halt = [&] {
    return describeHalt({first.log.status(), second.log.status()}, 60);
  };
  EXPECT_TRUE(says(halt(),
                   "rank 0 waits for its communication in step 3, stage 0, "
                   "micro-batch 4, in a transfer (sends 'fc1' of stage 0, "
                   "micro-batch 5 to rank 1; receives 'fc2' for stage 0, "
                   "micro-batch 4 from rank 1); its last completed step is 2"))
      << halt();
  // The rank that waits for nobody is to blame.
  EXPECT_TRUE(says(halt(), " s. rank 1 computes in step 3, stage 1, "
                           "micro-batch 2,"));
  EXPECT_FALSE(says(halt(), "stuck"));
  second.log.waitBegan(StreamRole::compute);
  EXPECT_TRUE(says(halt(), "the pipeline is stuck"));
}

TEST(PipeTest, ASlowTransferIsProgress) {
  RankInTransfer rank(0, 4);
  rank.log.waitBegan(StreamRole::compute);
  rank.log.status();
  std::this_thread::sleep_for(std::chrono::milliseconds(2));
  EXPECT_GT(rank.log.status().quiet, 0);
  rank.log.moved();
  EXPECT_EQ(rank.log.status().quiet, 0);
}

} // namespace
