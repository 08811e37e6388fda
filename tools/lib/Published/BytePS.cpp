//===- BytePS.cpp - Servers on machines without GPUs ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// BytePS's shares of servers, and its gain over a ring where the network is
// slow.
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Cost/ParameterServer.h"
#include "tools/lib/Published/Horovod.h"
#include "tools/lib/Published/Networking.h"
#include "tools/lib/Published/Numbers.h"
#include "tools/lib/Published/Papers.h"
#include "tools/lib/Published/Steps.h"

namespace partita::published {

namespace {

constexpr double kSamples = 64;
constexpr int64_t kMachines = 8, kDevices = 8;

/// As many machines without GPUs serve as train, so a machine sends its
/// gradients once and gets the parameters once, over a port that does both at
/// the same time. Devices of a machine add theirs up over NVLink before, which
/// takes a fiftieth of that and is left out.
double bytePSSeconds(const Network &network, double computeSeconds, double rate,
                     double latency) {
  StepShape shape;
  shape.network = &network;
  shape.computeSeconds = computeSeconds;
  shape.ranks = kMachines * kDevices;
  for (size_t i = network.layers.size(); i-- > 0;) {
    double bytes = kFloatBytes * network.layers[i].parameters();
    double seconds =
        cost::balanceServers(kMachines, kMachines, bytes, rate).seconds;
    shape.exchanges.push_back({i, 2 * latency + seconds, bytes, "servers"});
  }
  return simulatedSeconds(shape);
}

} // namespace

std::vector<Table> bytePSTables() {
  Table table{"8 machines with GPUs and some that only serve: shares of the "
              "model and time over that of an all-reduce, by the paper's "
              "formulas",
              {"only serve", "share of each", "share of one with GPUs", "time"},
              {},
              {}};
  double reduce = cost::balanceServers(8, 0, 1, 1).seconds;
  for (int cpus = 0; cpus <= 8; ++cpus) {
    cost::BalancedServers found = cost::balanceServers(8, cpus, 1, 1);
    table.rows.push_back(
        {std::to_string(cpus), cpus ? fixed(found.cpuShare, 3) : "",
         fixed(found.gpuShare, 3), fixed(found.seconds / reduce, 3)});
  }
  return {table};
}

std::vector<Comparison> bytePSComparisons() {
  Comparison comparison;
  comparison.title = "Machines with 8 V100 and NVLink on 20 Gbit/s of TCP, 64 "
                     "samples on a GPU: BytePS over Horovod, times as fast";
  comparison.columns = {"network"};
  comparison.digits = 2;
  // Lambda's table of TensorFlow's benchmarks; Horovod's GPU made 219 images/s
  // of ResNet-50 (TensorFlow's benchmarks of the P100) and 130.9 of VGG-16.
  constexpr double kResNet = 405, kVgg = 130.9 * 405 / 219;
  comparison.inputs = {
      "8 machines that train and 8 that serve; the page says how many GPUs a "
      "machine has, not how many machines there were",
      "images/s of one V100 in single precision: ResNet-50 405 "
      "(lambdalabs.com, TensorFlow 1.12), VGG-16 242 (Horovod's 130.9 of a "
      "P100 times the ratio of ResNet-50, 405 over 219)",
      "Horovod: one connection of TCP, 13.7 Gbit/s; BytePS: several, the port "
      "(github.com/bytedance/byteps issue 29)"};
  const char *limit =
      "a ring at 9 Gbit/s would give ResNet-50 its published gain and VGG-16 "
      "more than three times; why the two differ is not modelled";
  const cost::LinkKind &link = *cost::findLinkKind("ethernet-20");
  auto add = [&](const Network &network, double images, double published) {
    double compute = kSamples / images;
    Ring ring{kMachines, kDevices, kOneThread, kNvlinkStep};
    Cell cell;
    cell.keys = {network.name};
    cell.simulated = horovodSeconds(network, compute, ring) /
                     bytePSSeconds(network, compute, tcpRate("ethernet-20"),
                                   link.cost.alpha);
    cell.published = published;
    cell.provenance = "github.com/bytedance/byteps docs/performance.md";
    cell.limit = limit;
    comparison.cells.push_back(std::move(cell));
  };
  add(vgg(16, 1000), kVgg, 2.00);
  add(resNet(50), kResNet, 1.44);
  return {comparison};
}

} // namespace partita::published
