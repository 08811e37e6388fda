//===- NcclChannelTest.cpp - The NCCL channel conforms ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Runs the channel cases (test/conformance) on 1 to 8 emulated GPUs, whose
// ranks are threads.
//
//===----------------------------------------------------------------------===//

#include "GpuRanks.h"

#include "gtest/gtest.h"
#include <algorithm>
#include <cstdlib>
#include <cstring>

using namespace partita;

namespace {

/// The buffers of the cases lie in host memory.
const bool usesHostMemory =
    setenv("PARTITA_EMULATION_HOST", "1", /*overwrite=*/1) == 0;

const GpuChannel kNccl = {makeCudaDevice, makeNcclCommunicator,
                          /*sharesGpu=*/false};

/// What NCCL does not do as other channels do; see runtime/kernels/cuda.
bool isLeftOut(const char *name) {
  constexpr const char *kNames[] = {
      // NCCL chooses the algorithm, and with it the order of a sum.
      "algorithms", "algorithmsOnLargeBuffers", "algorithmsCountBytes",
      // NCCL's maximum may drop NaN.
      "notANumber",
      // Servers add zeros to a push, which therefore is a sum, and send them.
      "pushAndFetch", "serversCountBytes"};
  return std::any_of(
      std::begin(kNames), std::end(kNames),
      [&](const char *other) { return std::strcmp(name, other) == 0; });
}

std::vector<ChannelCase> casesForNccl() {
  std::vector<ChannelCase> cases;
  for (const ChannelCase &channelCase : channelCases())
    if (!isLeftOut(channelCase.name))
      cases.push_back(channelCase);
  return cases;
}

class NcclChannel
    : public testing::TestWithParam<std::tuple<ChannelCase, int>> {};

TEST_P(NcclChannel, Conforms) {
  Failure failure;
  auto [channelCase, ranks] = GetParam();
  runOnGpus(kNccl, ranks, failure, channelCase.run);
  EXPECT_FALSE(failure.raised())
      << "rank " << failure.rank() << ": " << failure.message();
}

INSTANTIATE_TEST_SUITE_P(
    All, NcclChannel,
    testing::Combine(testing::ValuesIn(casesForNccl()),
                     testing::Values(1, 2, 3, 4, 8)),
    [](const testing::TestParamInfo<NcclChannel::ParamType> &info) {
      return std::string(std::get<0>(info.param).name) + "On" +
             std::to_string(std::get<1>(info.param));
    });

/// The copies of a bucket of 64 MiB and more in bf16 travel in pieces, so that
/// they take no more memory than that.
TEST(NcclChannelCopies, LargeBucketsTravelInPieces) {
  constexpr std::int64_t kCount = (32 << 20) + 6144;
  static constexpr CallSite kSite{"gradients", "", -1, /*downcasts=*/true};
  Failure failure;
  runOnGpus(kNccl, 2, failure, [](ChannelRank &rank) {
    Communicator &group = rank.group({0, 1});
    const int self = rank.world.rank;
    std::vector<float> values(kCount);
    // The first shard of an all-reduce is everything.
    for (std::int64_t first : {kCount, kCount / 2, kCount / 4}) {
      for (std::int64_t i = 0; i < kCount; ++i)
        values[i] = float(i % 61 + self);
      if (first == kCount)
        group.allReduce(rank.comm, values.data(), kCount, Reduction::sum,
                        kSite);
      else
        group.reduceScatter(rank.comm, values.data(), {first, kCount - first},
                            Reduction::sum, kSite);
      rank.comm.sync();
      std::int64_t begin = self == 1 && first < kCount ? first : 0;
      std::int64_t end = self == 0 ? first : kCount, wrong = 0;
      for (std::int64_t i = begin; i < end; ++i)
        wrong += values[i] != float(2 * (i % 61) + 1);
      EXPECT_EQ(wrong, 0) << "with a first shard of " << first;
    }
    std::size_t free = 0, total = 0;
    PARTITA_CHECK(cudaMemGetInfo(&free, &total));
    EXPECT_LT(total - free, std::size_t(65 << 20));
  });
  EXPECT_FALSE(failure.raised()) << failure.message();
}

TEST(NcclChannelFailure, OneRankEndsAll) {
  Failure failure;
  runOnGpus(kNccl, 4, failure, [](ChannelRank &rank) {
    Communicator &group = rank.group({0, 1, 2, 3});
    if (rank.world.rank == 2)
      throw Error("out of luck");
    float value = 1;
    group.allReduce(rank.comm, &value, 1, Reduction::sum);
    rank.comm.sync();
  });
  EXPECT_EQ(failure.rank(), 2);
  EXPECT_EQ(failure.message(), "out of luck");
}

} // namespace
