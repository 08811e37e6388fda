//===- CallCostTest.cpp - Collectives as the libraries run them -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Cost/CallCost.h"
#include "gtest/gtest.h"

namespace partita::cost {

static Machine clusterOf(const char *device, const char *inside,
                         const char *between) {
  Machine machine;
  machine.groups.push_back({8, 8, *findDeviceKind(device)});
  machine.inside = *findLinkKind(inside);
  machine.between = *findLinkKind(between);
  return machine;
}

static double gatherSeconds(double bytes, const Placement &place,
                            const Machine &machine) {
  double seconds =
      callSeconds({CallKind::all_gather, "", bytes, place}, machine);
  EXPECT_EQ(callSeconds({CallKind::reduce_scatter, "", bytes, place}, machine),
            seconds);
  return seconds;
}

TEST(NcclCost, ARingEntersANodeOnce) {
  Machine machine = clusterOf("h100", "nvlink-4", "infiniband-400");
  // 56 hops inside nodes and 7 between; 63 of 64 shards pass each port.
  double latency = 56 * 3e-6 + 7 * 2e-6;
  EXPECT_DOUBLE_EQ(gatherSeconds(64e9, {64, 8, 1}, machine),
                   latency + 63e9 / 50e9);
  // Eight groups with one rank on each node do share the port.
  EXPECT_DOUBLE_EQ(gatherSeconds(8e9, {8, 1, 8}, machine),
                   7 * 2e-6 + 8 * 7e9 / 50e9);
  // Eight ports are faster than NVLink at 80 % of its 450 GB/s.
  machine.between.sharing = Sharing::device;
  EXPECT_DOUBLE_EQ(gatherSeconds(64e9, {64, 8, 1}, machine),
                   latency + 63e9 / 360e9);
  // A node with two ranks has ports for only two rings.
  EXPECT_DOUBLE_EQ(gatherSeconds(10e9, {10, 8, 1}, machine),
                   8 * 3e-6 + 2e-6 + 9e9 / 100e9);
}

/// NCCL 2.27 and 2.29 on 512 MiB and 8 GPUs, from the tables nccl_perf of
/// ai-dynamo/aiconfigurator.
TEST(NcclCost, AgreesWithMeasurementsOnNvlink) {
  struct Measured {
    const char *device, *link;
    double allGather, allReduce;
  };
  for (auto [device, link, allGather, allReduce] :
       {Measured{"a100-80", "nvlink-3", 2288e-6, 4226e-6},
        Measured{"h100", "nvlink-4", 1402e-6, 2111e-6}}) {
    Machine machine = clusterOf(device, link, "infiniband-400");
    CallShape call{CallKind::all_reduce, "", 512 << 20, {8, 8, 1}};
    EXPECT_NEAR(callSeconds(call, machine) / allReduce, 1, 0.15) << device;
    EXPECT_NEAR(gatherSeconds(call.bytes, call.place, machine) / allGather, 1,
                0.15)
        << device;
  }
}

TEST(NcclCost, AGivenBandwidthIsReached) {
  Machine machine = clusterOf("h100", "nvlink-4", "infiniband-400");
  machine.inside.cost.beta = 1 / 300e9;
  machine.inside.source = "machine.yaml";
  EXPECT_DOUBLE_EQ(gatherSeconds(8e9, {8, 8, 1}, machine),
                   7 * 3e-6 + 7e9 / 300e9);
}

TEST(MpiCost, AShardCrossesAPortOnce) {
  Machine machine = clusterOf("cpu-core", "memory", "ethernet-1");
  double latency = 2e-4 + 1e-6, rate = 125e6 * 1448 / 1538;
  EXPECT_DOUBLE_EQ(gatherSeconds(8e6, {8, 4, 1}, machine),
                   latency + 4e6 / rate);
  // The node of four ranks sends its shards to two others.
  EXPECT_DOUBLE_EQ(gatherSeconds(6e6, {6, 4, 1, {4, 1, 1}}, machine),
                   latency + 8e6 / rate);
  // Ranks that have a node each send directly.
  EXPECT_DOUBLE_EQ(gatherSeconds(8e6, {8, 1, 1}, machine), 2e-4 + 7e6 / rate);
}

} // namespace partita::cost
