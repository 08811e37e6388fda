//===- Steps.cpp - Training steps as simulator programs -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Launches, exchanges and the events between them.
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Published/Steps.h"
#include "tools/lib/Published/Networking.h"
#include <algorithm>
#include <cmath>

namespace partita::published {

using cost::SimAction;
using cost::SimStream;

namespace {

SimAction launch(const NetworkLayer &layer, const char *what, double seconds) {
  SimAction action;
  action.seconds = seconds;
  action.name = what;
  action.layer = layer.name;
  return action;
}

SimAction mark(SimAction::Kind kind, SimStream stream, int64_t event) {
  SimAction action;
  action.kind = kind;
  action.stream = stream;
  action.event = event;
  action.name = "wait";
  return action;
}

SimAction call(const Exchange &exchange) {
  SimAction action;
  action.kind = SimAction::Kind::call;
  action.stream = SimStream::comm;
  action.seconds = exchange.seconds;
  action.bytes = exchange.bytes;
  action.communicator = "data";
  action.name = exchange.name;
  return action;
}

} // namespace

std::vector<LayerSeconds> layerSeconds(const Network &network,
                                       double stepSeconds) {
  double all = 0;
  for (const NetworkLayer &layer : network.layers)
    all += 3 * layer.operations;
  if (!network.layers.empty())
    all -= network.layers.front().operations;
  std::vector<LayerSeconds> seconds;
  for (const NetworkLayer &layer : network.layers) {
    double once = all > 0 ? stepSeconds * layer.operations / all : 0;
    bool isFirst = seconds.empty();
    seconds.push_back({once, isFirst ? once : 2 * once});
  }
  return seconds;
}

cost::SimClass stepProgram(const StepShape &shape) {
  cost::SimClass program;
  program.name = shape.network->name;
  program.ranks = shape.ranks;
  std::vector<SimAction> &step = program.step;
  const std::vector<NetworkLayer> &layers = shape.network->layers;
  std::vector<LayerSeconds> seconds =
      layerSeconds(*shape.network, shape.computeSeconds);
  // Two events for each exchange: its gradients are made, it has ended.
  auto issue = [&](size_t i) {
    int64_t made = int64_t(2 * i), ended = made + 1;
    step.push_back(mark(SimAction::Kind::record, SimStream::compute, made));
    step.push_back(mark(SimAction::Kind::wait, SimStream::comm, made));
    step.push_back(call(shape.exchanges[i]));
    step.push_back(mark(SimAction::Kind::record, SimStream::comm, ended));
  };
  for (size_t i = 0; i < layers.size(); ++i)
    step.push_back(launch(layers[i], "forward", seconds[i].forward));
  size_t next = 0;
  for (size_t i = layers.size(); i-- > 0;) {
    step.push_back(launch(layers[i], "backward", seconds[i].backward));
    while (shape.isOverlapped && next < shape.exchanges.size() &&
           shape.exchanges[next].layer >= i)
      issue(next++);
  }
  while (next < shape.exchanges.size())
    issue(next++);
  for (size_t i = 0; i < shape.exchanges.size(); ++i)
    step.push_back(
        mark(SimAction::Kind::wait, SimStream::compute, int64_t(2 * i + 1)));
  if (shape.afterSeconds > 0 && !layers.empty())
    step.push_back(launch(layers.front(), "after", shape.afterSeconds));
  return program;
}

double simulatedSeconds(const StepShape &shape) {
  return cost::simulate({stepProgram(shape)}).stepSeconds;
}

std::vector<Exchange>
fusedExchanges(const Network &network, double computeSeconds, double cycle,
               double largest,
               const std::function<double(double bytes)> &callSeconds) {
  std::vector<LayerSeconds> seconds = layerSeconds(network, computeSeconds);
  double now = 0;
  for (const LayerSeconds &layer : seconds)
    now += layer.forward;
  // When gradients are made, in that order.
  std::vector<std::pair<size_t, double>> made;
  for (size_t i = network.layers.size(); i-- > 0;) {
    now += seconds[i].backward;
    made.push_back({i, now});
  }
  std::vector<Exchange> exchanges;
  double awake = 0;
  for (size_t next = 0; next < made.size();) {
    // The thread sleeps until a gradient is there.
    if (made[next].second > awake)
      awake += cycle * std::ceil((made[next].second - awake) / cycle);
    Exchange exchange;
    double bytes = 0;
    while (next < made.size() && made[next].second <= awake) {
      double more = kFloatBytes * network.layers[made[next].first].parameters();
      if (bytes > 0 && bytes + more > largest)
        break;
      bytes += more;
      exchange.layer = made[next++].first;
    }
    exchange.bytes = bytes;
    exchange.seconds = callSeconds(bytes);
    exchange.name = "gradients";
    awake += exchange.seconds + cycle;
    exchanges.push_back(exchange);
  }
  return exchanges;
}

} // namespace partita::published
