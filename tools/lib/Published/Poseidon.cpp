//===- Poseidon.cpp - Servers, factors and when they are sent -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Poseidon's cost table, and its steps on 1 to 32 nodes with one GPU each that
// train and serve.
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Published/Poseidon.h"
#include "tools/lib/Published/Networking.h"
#include "tools/lib/Published/Numbers.h"
#include "tools/lib/Published/Papers.h"
#include "tools/lib/Published/Steps.h"
#include <algorithm>
#include <cmath>

namespace partita::published {

using cost::Connected;

namespace {

constexpr double kSamples = 32;

/// A model trained on nodes with one GPU each.
struct Training {
  Network network;
  /// Compute of a step on one node.
  double seconds = 0;
  int64_t nodes = 1;
  /// The preset of the network.
  const char *link = "ethernet-40";

  double others() const { return double(nodes - 1); }
  double latency() const { return cost::findLinkKind(link)->cost.alpha; }
  /// Pairs of keys and values, and factors, pass one thread of a node.
  double rate() const { return std::min(kOneThread, tcpRate(link)); }
};

Connected connected(const NetworkLayer &layer, const Training &training) {
  return {layer.rows, layer.columns, kSamples, double(training.nodes),
          double(training.nodes)};
}

bool usesFactors(const NetworkLayer &layer, const Training &training) {
  return layer.isConnected() &&
         cost::prefersFactors(connected(layer, training));
}

/// Servers on all nodes, over which each tensor is spread: a node sends the
/// parts of its gradients that others own, and its own parts of the parameters
/// to them.
double servedBytes(double elements, const Training &training) {
  return 2 * kFloatBytes * elements * training.others() /
         double(training.nodes);
}

Exchange exchangeOf(size_t i, const Training &training, bool mayUseFactors) {
  const NetworkLayer &layer = training.network.layers[i];
  Exchange exchange;
  exchange.layer = i;
  bool isByFactors = mayUseFactors && usesFactors(layer, training);
  if (isByFactors) {
    // To every other worker; the table counts what comes in, too. The bias goes
    // to the servers.
    exchange.bytes =
        kFloatBytes / 2 * cost::factorFloats(connected(layer, training)) +
        servedBytes(layer.rest, training);
    exchange.name = "factors";
  } else {
    exchange.bytes = servedBytes(layer.parameters(), training);
    exchange.name = "servers";
  }
  // To the servers and back.
  exchange.seconds = 2 * training.latency() + exchange.bytes / training.rate();
  return exchange;
}

/// Seconds in which a device makes the gradients of its connected layers from
/// the factors of all others, at the rate at which it computes the rest.
double rebuildSeconds(const Training &training) {
  double rebuilt = 0;
  for (const NetworkLayer &layer : training.network.layers)
    if (usesFactors(layer, training))
      rebuilt += training.others() * layer.operations;
  double own = 3 * training.network.operations() -
               training.network.layers.front().operations;
  return training.seconds * rebuilt / own;
}

/// Gradients leave as soon as they are made.
double overlappedSeconds(const Training &training, bool mayUseFactors) {
  StepShape shape;
  shape.network = &training.network;
  shape.computeSeconds = training.seconds;
  shape.ranks = training.nodes;
  if (training.nodes > 1)
    for (size_t i = training.network.layers.size(); i-- > 0;)
      shape.exchanges.push_back(exchangeOf(i, training, mayUseFactors));
  if (training.nodes > 1 && mayUseFactors)
    shape.afterSeconds = rebuildSeconds(training);
  return simulatedSeconds(shape);
}

/// Servers that own whole tensors, after the backward pass: the port of the
/// server with the largest tensor is the last to finish. That server has its
/// share of all other tensors beside it, as they are spread by hashing.
double wholeTensorSeconds(const Training &training) {
  StepShape shape;
  shape.network = &training.network;
  shape.computeSeconds = training.seconds;
  shape.ranks = training.nodes;
  shape.isOverlapped = false;
  if (training.nodes > 1) {
    double largest = training.network.largestTensor();
    double atServer =
        kFloatBytes * (largest + (training.network.parameters() - largest) /
                                     double(training.nodes));
    // All gradients in, then all parameters out.
    shape.exchanges.push_back(
        {0,
         2 * (training.latency() +
              training.others() * atServer / tcpRate(training.link)),
         training.others() * atServer, "servers"});
  }
  return simulatedSeconds(shape);
}

Network vgg19With22K() {
  Network network = vgg(19, 21841);
  network.name = "VGG19-22K";
  return network;
}

constexpr int64_t kNodes[] = {1, 2, 4, 8, 16, 32};

/// Seconds of a step of Caffe without any communication code.
constexpr double kCaffe = 0.925;

const char kOneThreadInput[] =
    "pairs of the key-value store and factors pass one thread of a node, 13.7 "
    "Gbit/s (one TCP connection, github.com/bytedance/byteps issue 29)";
const char kPayloadInput[] =
    "TCP's payload is 1448 of the 1538 bytes of a frame of Ethernet";

Comparison stepsOnCaffe() {
  struct System {
    const char *name;
    double (*seconds)(const Training &training);
    double published[6];
    const char *limit;
  };
  const System systems[] = {
      {"Poseidon",
       [](const Training &training) {
         return overlappedSeconds(training, /*mayUseFactors=*/true);
       },
       {0.935, 0.945, 0.965, 0.970, 0.985, 1.005},
       ""},
      {"WFBP",
       [](const Training &training) {
         return overlappedSeconds(training, /*mayUseFactors=*/false);
       },
       {0.970, 1.040, 1.129, 1.210, 1.280, 1.385},
       ""},
      {"PS",
       wholeTensorSeconds,
       {1.725, 1.840, 2.515, 3.425, 5.250, 6.700},
       "no more is modelled of a server than its port"},
  };
  Comparison comparison;
  comparison.title = "VGG19-22K with Caffe, one Titan X in each node, 40 Gbit "
                     "Ethernet, 32 samples a node: seconds of a step";
  comparison.columns = {"system", "nodes"};
  comparison.inputs = {
      "the step on one node, of each system (it holds the staging through the "
      "host's memory, which all nodes do alike)",
      kOneThreadInput,
      "WFBP and Poseidon send each gradient when it is made and wait for all; "
      "PS sends whole tensors after the backward pass, the port of the server "
      "with the largest one decides",
      kPayloadInput,
      "factors are multiplied at the rate at which the device computes the "
      "rest"};
  for (const System &system : systems)
    for (size_t i = 0; i < std::size(kNodes); ++i) {
      Training training{vgg19With22K(), system.published[0], kNodes[i]};
      Cell cell;
      cell.keys = {system.name, std::to_string(kNodes[i])};
      cell.simulated = system.seconds(training);
      cell.published = system.published[i];
      cell.role = i == 0 ? Role::input : Role::result;
      cell.provenance =
          "a plotting script of the paper's authors, its values over 20";
      cell.limit = system.limit;
      comparison.cells.push_back(std::move(cell));
    }
  return comparison;
}

Comparison speedUps() {
  Comparison comparison;
  comparison.title = "How many times faster than one node";
  comparison.columns = {"model", "system", "nodes", "Gbit/s"};
  comparison.digits = 1;
  // Trained at a batch of 30 on this device,
  // github.com/knjcode/mxnet-finetuner.
  constexpr double kInceptionSeconds = kSamples / 80.67;
  comparison.inputs = {
      "VGG19-22K takes 0.925 s on one node, with TensorFlow as with Caffe",
      "Inception-V3 on one node: 80.67 images/s of MXNet on the same device "
      "(github.com/knjcode/mxnet-finetuner), as TensorFlow's figure is not "
      "published",
      kOneThreadInput,
      "TensorFlow alone: servers own whole variables and their ports decide"};
  auto add = [&](const char *model, const char *system, Training training,
                 double seconds, double published, Role role, const char *limit,
                 const char *provenance) {
    Cell cell;
    cell.keys = {model, system, std::to_string(training.nodes),
                 fixed(8e-9 / cost::findLinkKind(training.link)->cost.beta, 0)};
    cell.simulated = double(training.nodes) * training.seconds / seconds;
    cell.published = published;
    cell.role = role;
    cell.limit = limit;
    cell.provenance = provenance;
    comparison.cells.push_back(std::move(cell));
  };
  const char *abstract = "15.5, 31.5 and 20: the paper's abstract";
  const char *page = "30, and TensorFlow slower than one node: "
                     "poseidon-release.readthedocs.io, v0.10";
  Training large{vgg19With22K(), kCaffe, 16, "ethernet-10"};
  add("VGG19-22K", "Poseidon", large,
      overlappedSeconds(large, /*mayUseFactors=*/true), 15.5, Role::result, "",
      abstract);
  large = {vgg19With22K(), kCaffe, 32, "ethernet-40"};
  add("VGG19-22K", "Poseidon", large,
      overlappedSeconds(large, /*mayUseFactors=*/true), 30, Role::result, "",
      page);
  Training inception{inceptionV3(), kInceptionSeconds, 32, "ethernet-40"};
  add("Inception-V3", "Poseidon", inception,
      overlappedSeconds(inception, /*mayUseFactors=*/true), 31.5, Role::result,
      "", abstract);
  const char *limit =
      "TensorFlow 0.10 copied and serialised every tensor for each worker in "
      "the server's threads; here servers have the rate of their ports, which "
      "is the most that they could do";
  add("Inception-V3", "TensorFlow", inception, wholeTensorSeconds(inception),
      20, Role::result, limit, abstract);
  add("VGG19-22K", "TensorFlow", large, wholeTensorSeconds(large), 1,
      Role::upperBound, limit, page);
  return comparison;
}

/// The layers of the cost table, with the batch of a node.
struct Row {
  const char *name;
  double m, n, samples;
};
constexpr Row kRows[] = {{"VGG19 fc6", 25088, 4096, 32},
                         {"VGG19 fc7", 4096, 4096, 32},
                         {"VGG19 fc7", 4096, 4096, 128},
                         {"VGG19 fc7", 4096, 4096, 256},
                         {"VGG19 fc8", 4096, 1000, 32},
                         {"VGG19-22K fc8", 4096, 21841, 32},
                         {"GoogLeNet classifier", 1024, 1000, 128},
                         {"Transformer's second", 512, 2048, 32}};

Table floatsOfLayers() {
  Table table{
      "Millions of floats that a node moves in a step, nodes that train "
      "and serve, by the paper's cost table",
      {"layer", "m x n", "batch", "nodes", "server", "factors", "chosen"},
      {},
      {}};
  for (const Row &row : kRows)
    for (double nodes : {2, 8, 32}) {
      Connected layer{row.m, row.n, row.samples, nodes, nodes};
      table.rows.push_back({row.name, fixed(row.m, 0) + " x " + fixed(row.n, 0),
                            fixed(row.samples, 0), fixed(nodes, 0),
                            fixed(cost::serverFloats(layer).both / 1e6, 2),
                            fixed(cost::factorFloats(layer) / 1e6, 2),
                            cost::prefersFactors(layer) ? "factor_broadcast"
                                                        : "parameter_server"});
    }
  return table;
}

Table crossovers() {
  Table table{"The most nodes on which factors move no more than servers, by "
              "the same table",
              {"layer", "m x n", "batch", "nodes"},
              {},
              {}};
  for (const Row &row : kRows)
    table.rows.push_back(
        {row.name, fixed(row.m, 0) + " x " + fixed(row.n, 0),
         fixed(row.samples, 0),
         fixed(mostNodesForFactors({row.m, row.n, row.samples}), 0)});
  return table;
}

Table workedExample() {
  Connected worked{4096, 4096, 32, 8, 8};
  cost::Floats server = cost::serverFloats(worked);
  return {"The paper's example, 4096 x 4096, 32 samples, 8 workers and 8 "
          "servers, beside what it prints",
          {"", "millions of floats", "published"},
          {{"a server", fixed(server.server / 1e6, 1), "34"},
           {"a worker", fixed(server.worker / 1e6, 1), "34"},
           {"both", fixed(server.both / 1e6, 1), "58.7"},
           {"factors", fixed(cost::factorFloats(worked) / 1e6, 1), "3.7"}},
          {}};
}

Table traffic() {
  Table table{"GB that a node moves in a step, in and out, nodes that train "
              "and serve, by the same table",
              {"model", "batch", "nodes", "servers alone", "least of both",
               "times less"},
              {},
              {}};
  Network plain = vgg(19, 1000);
  plain.name = "VGG19";
  for (const auto &[network, samples] : {std::pair<Network, double>(plain, 32),
                                         {vgg19With22K(), 32},
                                         {plain, 128}})
    for (double nodes : {8, 16, 32}) {
      Traffic moved = trafficOf(network, samples, nodes);
      table.rows.push_back({network.name, fixed(samples, 0), fixed(nodes, 0),
                            fixed(moved.servers / 1e9, 2),
                            fixed(moved.hybrid / 1e9, 2),
                            fixed(moved.servers / moved.hybrid, 1)});
    }
  return table;
}

} // namespace

double mostNodesForFactors(const Connected &layer) {
  // 2 K (P - 1) (M + N) <= 4 M N (P - 1) / P.
  return std::floor(2 * layer.m * layer.n /
                    (layer.samples * (layer.m + layer.n)));
}

Traffic trafficOf(const Network &network, double samples, double nodes) {
  Traffic moved;
  for (const NetworkLayer &layer : network.layers) {
    double served = 2 * 2 * layer.weight * (nodes - 1) / nodes;
    double least = served;
    if (layer.isConnected())
      least = std::min(least, cost::factorFloats({layer.rows, layer.columns,
                                                  samples, nodes, nodes}));
    // Biases are no outer products.
    double rest = 2 * 2 * layer.rest * (nodes - 1) / nodes;
    moved.servers += kFloatBytes * (served + rest);
    moved.hybrid += kFloatBytes * (least + rest);
  }
  return moved;
}

std::vector<Table> poseidonTables() {
  return {floatsOfLayers(), crossovers(), workedExample(), traffic()};
}

std::vector<Comparison> poseidonComparisons() {
  return {stepsOnCaffe(), speedUps()};
}

} // namespace partita::published
