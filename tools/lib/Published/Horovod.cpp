//===- Horovod.cpp - Rings over hundreds of GPUs --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Horovod's benchmarks: servers with four Pascal GPUs each behind one card of
// 25 Gbit/s, 64 samples on each GPU.
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Published/Horovod.h"
#include "tools/lib/Published/Nccl.h"
#include "tools/lib/Published/Networking.h"
#include "tools/lib/Published/Numbers.h"
#include "tools/lib/Published/Papers.h"
#include "tools/lib/Published/Steps.h"

namespace partita::published {

double horovodSeconds(const Network &network, double computeSeconds,
                      const Ring &ring) {
  StepShape shape;
  shape.network = &network;
  shape.computeSeconds = computeSeconds;
  shape.ranks = ring.nodes * ring.perNode;
  if (shape.ranks > 1)
    shape.exchanges = fusedExchanges(
        network, computeSeconds, kCycle, kFusion,
        [&](double bytes) { return allReduceSeconds(ring, bytes); });
  return simulatedSeconds(shape);
}

namespace {

constexpr double kSamples = 64;

/// What RDMA lets through of 25 Gbit/s: fitted to VGG-16 on 16 GPUs.
constexpr double kRdmaRate = 0.80 * 25e9 / 8;

struct Published {
  const char *network;
  /// Images per second of one GPU, of 16 over RDMA and over TCP.
  double one, rdma, tcp;
  /// Per cent of 128 and of 512 times one GPU, over RDMA.
  double at128, at512;
};
constexpr Published kPublished[] = {
    {"Inception V3", 134.4, 2022.6, 1990.7, 90, 90},
    {"ResNet-101", 119.4, 1746.2, 1685.1, 90, 90},
    {"VGG-16", 130.9, 1787.4, 1308.7, 79, 68},
};

Network networkOf(const std::string &name) {
  return name == "VGG-16"       ? vgg(16, 1000)
         : name == "ResNet-101" ? resNet(101)
                                : inceptionV3();
}

} // namespace

std::vector<Table> horovodTables() {
  Table table{"Seconds of a ring's all-reduce over servers with four GPUs, by "
              "NCCL's model of latencies and 2.5 GB/s between servers",
              {"network", "MB", "GPUs", "bytes", "latency"},
              {},
              {}};
  for (const Published &published : kPublished)
    for (int64_t nodes : {4, 32, 128}) {
      Network network = networkOf(published.network);
      double bytes = kFloatBytes * network.parameters();
      Ring ring{nodes, 4, kRdmaRate, kPcieStep};
      double latency = allReduceSeconds(ring, 0);
      table.rows.push_back({published.network, fixed(bytes / 1e6, 0),
                            std::to_string(4 * nodes),
                            fixed(allReduceSeconds(ring, bytes) - latency, 3),
                            fixed(latency, 4)});
    }
  return {table};
}

std::vector<Comparison> horovodComparisons() {
  Comparison comparison;
  comparison.title = "Servers with four Pascal GPUs and one card of 25 Gbit/s, "
                     "64 samples on a GPU: per cent of so many times one GPU";
  comparison.columns = {"network", "GPUs", "over"};
  comparison.digits = 1;
  comparison.inputs = {
      "images/s of one GPU: 134.4, 119.4, 130.9 "
      "(github.com/horovod/horovod pull request 44)",
      "RDMA: 80 % of 25 Gbit/s, fitted to VGG-16 on 16 GPUs",
      "TCP: one connection, 13.7 Gbit/s (github.com/bytedance/byteps issue 29)",
      "gradients are fused up to 64 MB every 5 ms (Horovod's defaults of "
      "2017), "
      "latencies of steps as in NCCL's src/graph/tuning.cc"};
  const char *limit = "all GPUs are equally fast in every step; in the "
                      "benchmark each waits for the slowest of hundreds";
  for (const Published &published : kPublished) {
    Network network = networkOf(published.network);
    double compute = kSamples / published.one;
    auto add = [&](int64_t nodes, const char *over, double rate, double percent,
                   Role role, const char *provenance) {
      Cell cell;
      cell.keys = {published.network, std::to_string(4 * nodes), over};
      cell.simulated =
          100 * compute /
          horovodSeconds(network, compute, {nodes, 4, rate, kPcieStep});
      cell.published = percent;
      cell.role = role;
      cell.provenance = provenance;
      cell.limit = limit;
      comparison.cells.push_back(std::move(cell));
    };
    const char *table = "16 GPUs: the table that "
                        "github.com/horovod/horovod pull request 44 removed";
    bool isFitted = std::string(published.network) == "VGG-16";
    add(4, "TCP", kOneThread, 100 * published.tcp / (16 * published.one),
        Role::result, table);
    add(4, "RDMA", kRdmaRate, 100 * published.rdma / (16 * published.one),
        isFitted ? Role::input : Role::result, table);
    add(32, "RDMA", kRdmaRate, published.at128, Role::result,
        "128 GPUs: Horovod's README of the end of 2017");
    add(128, "RDMA", kRdmaRate, published.at512, Role::result,
        "512 GPUs: Horovod's docs/benchmarks");
  }
  return {comparison};
}

} // namespace partita::published
