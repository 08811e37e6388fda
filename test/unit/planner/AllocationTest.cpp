//===- AllocationTest.cpp - Poplar's two rules ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Solver/Allocation.h"
#include "gtest/gtest.h"
#include <cmath>
#include <functional>
#include <numeric>
#include <random>

using namespace partita::allocation;

namespace {

Devices affine(double fixed, double perSample, int64_t most, int64_t count) {
  Devices made{{}, most, count};
  for (int64_t samples : {int64_t(1), most + 1})
    made.curve.add(samples, fixed + perSample * double(samples));
  return made;
}

/// In milliseconds.
std::vector<Devices> workedExample() {
  return {affine(5, 1, 32, 2), affine(5, 3, 12, 2)};
}

std::vector<int64_t> fieldOf(const Allocation &made, int64_t Share::*field) {
  std::vector<int64_t> list;
  for (const Share &share : made.shares)
    list.push_back(share.*field);
  return list;
}

using Numbers = std::vector<int64_t>;

TEST(Allocation, CommonTripsOfTheWorkedExample) {
  Allocation made = withCommonTrips(workedExample(), 256, {20}).value();
  EXPECT_NEAR(made.seconds, 174, 1e-9);
  EXPECT_EQ(fieldOf(made, &Share::microBatch), Numbers({32, 32, 11, 11}));
  EXPECT_EQ(fieldOf(made, &Share::trips), Numbers({3, 3, 3, 3}));
  EXPECT_EQ(fieldOf(made, &Share::samples), Numbers({96, 96, 32, 32}));
}

TEST(Allocation, OwnTripsOfTheWorkedExample) {
  Allocation made = withOwnTrips(workedExample(), 256, 20).value();
  EXPECT_NEAR(made.seconds, 131, 1e-9);
  EXPECT_EQ(fieldOf(made, &Share::samples), Numbers({96, 96, 32, 32}));
  EXPECT_EQ(fieldOf(made, &Share::microBatch), Numbers({32, 32, 11, 11}));
}

TEST(Allocation, AGivenMicroBatchStays) {
  std::vector<Devices> devices = workedExample();
  devices[0].microBatch = 8;
  // It does not fit, so that these devices make one trip.
  devices[1].microBatch = 16;
  Allocation made = withOwnTrips(devices, 256, 0).value();
  EXPECT_EQ(fieldOf(made, &Share::samples), Numbers({116, 116, 12, 12}));
  EXPECT_EQ(fieldOf(made, &Share::microBatch), Numbers({8, 8, 12, 12}));
}

TEST(Allocation, RefusesWhatCannotBeDivided) {
  std::vector<Devices> devices = workedExample();
  EXPECT_FALSE(withOwnTrips(devices, 3, 0));
  EXPECT_FALSE(withCommonTrips(devices, 3, {}));
  devices[0].microBatch = devices[1].microBatch = 256;
  EXPECT_TRUE(withOwnTrips(devices, 88, 0));
  EXPECT_FALSE(withOwnTrips(devices, 89, 0));
  devices[1].most = 0;
  EXPECT_FALSE(withOwnTrips(devices, 16, 0));
  EXPECT_FALSE(withCommonTrips(devices, 16, {}));
}

TEST(Allocation, LargeBatchesFollowSpeed) {
  std::vector<Devices> devices = {affine(0, 1, 5000, 512),
                                  affine(0, 3, 5000, 512)};
  for (const auto &made : {withOwnTrips(devices, 1 << 24, 0),
                           withCommonTrips(devices, 1 << 24, {1})}) {
    EXPECT_NEAR(double(made.value().shares.front().samples), 3 << 13, 8);
    EXPECT_NEAR(double(made.value().shares.back().samples), 1 << 13, 8);
  }
}

TEST(Allocation, ApportionsWithoutEmptyParts) {
  EXPECT_EQ(apportion(10, {1, 1, 1, 1}), Numbers({3, 3, 2, 2}));
  EXPECT_EQ(apportion(26, {20, 6}), Numbers({20, 6}));
  EXPECT_EQ(apportion(4, {1000, 1, 1}), Numbers({2, 1, 1}));
}

/// Calls `visit` for every list of numbers from 1 to `most[i]`.
void forAll(const Numbers &most,
            const std::function<void(const Numbers &)> &visit) {
  Numbers list(most.size(), 1);
  for (size_t i = 0; i < list.size();) {
    visit(list);
    for (i = 0; i < list.size() && ++list[i] > most[i]; ++i)
      list[i] = 1;
  }
}

int64_t sumOf(const Numbers &list) {
  return std::accumulate(list.begin(), list.end(), int64_t(0));
}

double secondsOf(const Devices &device, int64_t samples, int64_t size) {
  double seconds = 0;
  for (; samples > 0; samples -= size)
    seconds += device.curve.at(std::min(samples, size));
  return seconds;
}

/// Curves of any rising shape, so that the best micro-batch is not the largest.
TEST(Allocation, EqualsBruteForce) {
  std::mt19937 random(19);
  auto upTo = [&](int64_t most) { return 1 + int64_t(random() % most); };
  for (int trial = 0; trial < 300; ++trial) {
    std::vector<Devices> kinds(upTo(3)), each;
    Numbers most;
    for (Devices &kind : kinds) {
      kind.most = upTo(7);
      kind.count = kinds.size() < 3 ? upTo(2) : 1;
      double seconds = double(upTo(8)), slope = double(upTo(5));
      for (int64_t samples = 1; samples <= kind.most; ++samples)
        kind.curve.add(samples, seconds += slope * double(upTo(4) - 1));
      each.insert(each.end(), kind.count, kind);
      most.insert(most.end(), kind.count, kind.most);
    }
    int64_t batch = int64_t(each.size()) + upTo(14) - 1;
    Communication perStep{double(upTo(12) - 1), double(upTo(3) - 1) / 2};

    double own = HUGE_VAL, common = HUGE_VAL;
    forAll(Numbers(each.size(), batch), [&](const Numbers &shares) {
      if (sumOf(shares) != batch)
        return;
      double slowest = 0;
      for (size_t i = 0; i < each.size(); ++i) {
        double best = HUGE_VAL;
        for (int64_t size = 1; size <= most[i]; ++size)
          best = std::min(best, secondsOf(each[i], shares[i], size));
        slowest = std::max(slowest, best);
      }
      own = std::min(own, slowest);
    });
    auto inLockstep = [&](const Numbers &sizes) {
      double slowest = 0;
      for (size_t i = 0; i < each.size(); ++i)
        slowest = std::max(slowest, each[i].curve.at(sizes[i]));
      return std::ceil(double(batch) / double(sumOf(sizes))) *
             (slowest + perStep.exposedAfter(slowest));
    };
    forAll(most, [&](const Numbers &sizes) {
      common = std::min(common, inLockstep(sizes));
    });

    SCOPED_TRACE(trial);
    Allocation apart = withOwnTrips(kinds, batch, 0).value();
    Allocation together = withCommonTrips(kinds, batch, perStep).value();
    EXPECT_NEAR(apart.seconds, own, 1e-6);
    EXPECT_NEAR(together.seconds, common, 1e-6);
    EXPECT_NEAR(inLockstep(fieldOf(together, &Share::microBatch)), common,
                1e-6);
    for (size_t i = 0; i < each.size(); ++i)
      EXPECT_LE(secondsOf(each[i], apart.shares[i].samples,
                          apart.shares[i].microBatch),
                own + 1e-6);
    for (const Allocation &made : {apart, together}) {
      EXPECT_EQ(sumOf(fieldOf(made, &Share::samples)), batch);
      for (size_t i = 0; i < each.size(); ++i) {
        const Share &share = made.shares[i];
        EXPECT_GE(share.samples, 1);
        EXPECT_LE(share.microBatch, most[i]);
        EXPECT_LE(share.samples, share.trips * share.microBatch);
      }
    }
  }
}

} // namespace
