//===- CollectiveCost.cpp - Peers and cost of collectives -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Simulator/CollectiveCost.h"
#include "dialects/Dist/Interfaces/MixingMethod.h"
#include "dialects/Dist/Interfaces/Replicas.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/Dist/Machine/HostMemory.h"
#include "dialects/Dist/Machine/MachineAttribute.h"
#include "dialects/SPMD/IR/LayerNames.h"
#include "passes/Analysis/Cost/OpCost.h"
#include "passes/Analysis/Simulator/Cohorts.h"
#include "runtime/io/MixCodes.h"
#include <cmath>

using namespace mlir;

namespace partita::cost {

/// A byte that is sent or received is copied between the program's and the
/// system's memory, and there into packets. The figure is nominal.
static constexpr double kCopies = 2;

static std::string nameOf(ArrayAttr axes) {
  std::string name;
  for (StringRef axis : axes.getAsValueRange<StringAttr>())
    name += axis.str() + " ";
  return name;
}

/// The name and placement of the communicator of `list` that class `c` is in.
static std::pair<std::string, Placement>
find(ArrayRef<RankPlaces::Communicator> list, const std::string &name,
     size_t c) {
  for (auto [i, communicator] : llvm::enumerate(list))
    if (llvm::is_contained(communicator.classes, c))
      return {name + std::to_string(i), communicator.place};
  return {name, Placement()};
}

static SimTraffic trafficOf(spmd::CommunicateOp call) {
  if (call.getKind() == spmd::Collective::mix)
    return SimTraffic::gossip;
  switch (call.getPurpose()) {
  case spmd::Payload::values:
    return SimTraffic::activations;
  case spmd::Payload::gradients:
    return SimTraffic::gradients;
  case spmd::Payload::parameters:
    return SimTraffic::parameters;
  default:
    return SimTraffic::other;
  }
}

CollectiveCost::CollectiveCost(ModuleOp module, const Machine &machine,
                               const RankPlaces &places)
    : module(module), machine(machine), withoutLatency(machine),
      places(places) {
  for (const RankGroups &groups : mixingGroupsOf(module))
    rounds.push_back(places.connect(groups));
  withoutLatency.inside.cost.alpha = 0;
  for (LinkKind *link : withoutLatency.networkLinks())
    link->cost.alpha = 0;
  withoutLatency.inside.curves = withoutLatency.between.curves = nullptr;
}

size_t CollectiveCost::period() const {
  auto gossip = dist::GossipAttr::of(module);
  return dist::mixesInStep(gossip) ? rounds.size() * size_t(gossip.getEvery())
                                   : 1;
}

/// Where all ranks lie, servers included.
Placement CollectiveCost::everybody() const {
  Placement place;
  place.ranks = ranksOf(module);
  place.perNode = std::min(place.ranks, machine.devicesOfNode());
  return place;
}

std::optional<SimAction> CollectiveCost::signals(const Issuer &issuer) const {
  // Replicas that gossip never wait for all others.
  if (dist::GossipAttr::of(module))
    return std::nullopt;
  CallShape shape;
  shape.bytes = sizeof(int64_t);
  shape.place = everybody();
  SimAction call;
  call.kind = SimAction::Kind::call;
  call.stream = SimStream::comm;
  call.name = "signals";
  call.communicator = "everybody";
  price(call, shape, issuer);
  return call;
}

SimAction CollectiveCost::of(spmd::CommunicateOp call, const Issuer &issuer,
                             int64_t number) {
  SimAction action;
  action.kind = SimAction::Kind::call;
  action.stream = call.getStream() == spmd::Stream::comm ? SimStream::comm
                                                         : SimStream::compute;
  action.name = call.getLabel().str();
  action.layer = spmd::layerName(call);
  action.index = number;
  action.traffic = trafficOf(call);
  action.collective = stringifyEnum(call.getKind());
  double bytes =
      double(spmd::bufferBytes(call.getBuffer())) * dist::wireShareOf(call);
  if (call.getKind() == spmd::Collective::mix) {
    priceMix(action, bytes, int(call.getMixPhase()), issuer);
    return action;
  }
  if (call.getServers() > 0) {
    priceServed(action, bytes, call, issuer);
    return action;
  }
  auto [it, isNew] = communicators.try_emplace(nameOf(call.getAxes()));
  if (isNew)
    it->second =
        places.connect(groupsOver(dist::gridOf(module), call.getAxes()));
  CallShape shape;
  shape.bytes = bytes;
  std::tie(action.communicator, shape.place) =
      find(it->second, it->first, issuer.index);
  if (auto algorithm = call.getAlgorithm())
    shape.algorithm = stringifyEnum(*algorithm).str();
  // Of the gathers and sums of parts, the buffer is what all parts make up;
  // in other moves it is what the rank sends and then what it receives.
  shape.kind = callKindOf(call.getKind());
  if (shape.kind == CallKind::exchange)
    shape.bytes = bytes / 2;
  price(action, shape, issuer);
  return action;
}

SimAction CollectiveCost::message(int64_t channel, SimDirection direction,
                                  double bytes, int64_t peer,
                                  const Issuer &issuer) const {
  bool sends = direction == SimDirection::send;
  size_t other = places.classOfRank(peer);
  SimAction action;
  action.kind = SimAction::Kind::call;
  action.stream = SimStream::comm;
  action.direction = direction;
  action.traffic = SimTraffic::stages;
  action.name = (sends ? "send " : "receive ") + std::to_string(channel);
  action.communicator = "channel " + std::to_string(channel) + " from " +
                        std::to_string(sends ? issuer.index : other) + " to " +
                        std::to_string(sends ? other : issuer.index);
  std::optional<Bottleneck> network =
      places.networkBetween(places.firstRankOf(issuer.index), peer);
  price(action,
        {CallKind::exchange, "", bytes,
         placementOfMessage(network, places.mostOnNode(issuer.index))},
        issuer);
  // In an exchange a rank both sends and receives, and here it does one.
  action.cpuSeconds /= 2;
  if (!sends)
    action.bytes = 0;
  return action;
}

void CollectiveCost::price(SimAction &action, const CallShape &shape,
                           const Issuer &issuer) const {
  action.bytes = callBytes(shape);
  Estimate estimate = estimateCall(shape, machine);
  action.seconds = estimate.seconds;
  action.basis = estimate.basis;
  double wire = std::min(callSeconds(shape, withoutLatency), action.seconds);
  bool isBetween = shape.place.nodes() > 1;
  // Ranks of one host have no link but its memory, which its cores copy.
  if (isBetween || !issuer.isHost) {
    action.wireSeconds = wire;
    action.link = isBetween ? SimLink::between : SimLink::inside;
  }
  const LinkKind &link = levelOf(shape.place, machine);
  action.burstSeconds = link.burst * link.cost.beta;
  if (!issuer.isHost) {
    action.contention = contentionOf(shape.place, *issuer.device, machine);
    return;
  }
  if (link.curves)
    action.cpuSeconds = callCpuSeconds(shape, machine);
  else if (isBetween)
    action.cpuSeconds = kCopies * 2 * action.bytes / issuer.device->bandwidth;
  else
    action.cpuSeconds = wire;
  if (link.curves && issuer.turns > 1)
    addTurns(action, shape);
  action.cpuSeconds = std::min(action.cpuSeconds, action.seconds);
}

/// Calls of some ranks are measured while the others sleep. Where ranks take
/// turns on a core, the others are in the way: a call changes cores as often
/// as one of all ranks, in each round of messages.
void CollectiveCost::addTurns(SimAction &action, CallShape shape) const {
  constexpr double kSmall = 1024;
  if (shape.place.ranks >= everybody().ranks)
    return;
  shape.bytes = std::min(shape.bytes, kSmall);
  CallShape all = shape;
  all.place = everybody();
  // Ranks that share memory meet once, however many they are.
  auto rounds = [](const CallShape &call) {
    return call.place.nodes() == 1 ? 1.0
                                   : std::ceil(std::log2(call.place.ranks));
  };
  double share = rounds(shape) / rounds(all);
  action.seconds += std::max(0.0, share * callSeconds(all, machine) -
                                      callSeconds(shape, machine));
  action.cpuSeconds += std::max(0.0, share * callCpuSeconds(all, machine) -
                                         callCpuSeconds(shape, machine));
}

/// A mix is an all-reduce with the peers of each round, and outside its phase
/// with nobody.
void CollectiveCost::priceMix(SimAction &action, double bytes, int phase,
                              const Issuer &issuer) const {
  std::vector<SimAction> mixes(rounds.size(), action);
  action.communicator = "alone: " + std::to_string(issuer.index);
  for (auto [number, mix] : llvm::enumerate(mixes)) {
    CallShape shape;
    shape.bytes = bytes;
    std::tie(mix.communicator, shape.place) = find(
        rounds[number], "round " + std::to_string(number) + ": ", issuer.index);
    if (shape.place.ranks < 2) {
      mix = action;
      continue;
    }
    price(mix, shape, issuer);
    mix.networkBytes = allReduceBytesBetweenNodes(shape, machine);
    action.basis = mix.basis;
  }
  action.rounds = std::move(mixes);
  action.every = int(dist::GossipAttr::of(module).getEvery());
  action.phase = phase;
}

SimOuterStep CollectiveCost::outerStep(const Issuer &issuer) const {
  // A thread of the host takes about this long for an element: in the pauses to
  // move it, and beside the steps to code, sum and update it.
  constexpr double kMoveSeconds = 1.5e-9, kCodeSeconds = 6e-9;
  auto gossip = dist::GossipAttr::of(module);
  double elements = 0;
  for (const dist::Fragment &fragment : dist::fragmentsOf(module))
    for (const dist::FragmentPart &part : fragment)
      elements += double(part.end - part.begin);
  auto bytes =
      double(mixBytesOf(int64_t(elements), int(gossip.getOuter().getBits())));
  auto pipeline = dist::PipelineAttr::of(module);
  // A fragment usually lies in one stage, whose ranks divide it.
  double own = elements * double(gossip.getNumReplicas()) *
               double(pipeline ? pipeline.getNumPipeRanks() : 1) /
               double(ranksOf(module));

  CallShape all, empty;
  all.algorithm = "direct";
  all.place = find(rounds.front(), "", issuer.index).second;
  empty = all;
  empty.bytes = sizeof(float);
  // It may all lie on one node, whose ranks then share the link.
  all.bytes = bytes / double(all.place.groupsPerNode);
  SimOuterStep made{gossip.getEvery(), gossip.getOuter().getDelay()};
  made.latencySeconds = callSeconds(empty, machine);
  made.exchangeSeconds =
      callSeconds(all, machine) - made.latencySeconds + own * kCodeSeconds;
  made.copySeconds = own * kMoveSeconds;
  // A CPU lends the core for the coding. A GPU's fragment is read when it is
  // sent, and read and written when it is applied.
  made.copySeconds += issuer.isHost
                          ? own * kCodeSeconds
                          : hostLinkOf(machine, places.hostOf(issuer.index))
                                .message(3 * own * sizeof(float));
  auto replicas = double(all.place.ranks);
  made.networkBytes =
      2 * bytes * std::max(0.0, replicas - double(all.place.perNode));
  return made;
}

void CollectiveCost::priceServed(SimAction &action, double bytes,
                                 spmd::CommunicateOp call,
                                 const Issuer &issuer) const {
  spmd::ClassOp rankClass =
      spmd::classOf(call->getParentOfType<func::FuncOp>());
  bool isServer = rankClass.getServers();
  action.communicator = "servers";
  // A server's further groups wait for it, not for each other.
  if (int64_t group = call.getGroup())
    action.communicator +=
        " " + std::to_string(group) + " of " + rankClass.getSymName().str();
  dist::GridAttr grid = dist::gridOf(module);
  int64_t servers = call.getServers(),
          workers = grid.getSizeAlong(call.getAxes());
  double atServer = bytes * double(workers) / double(servers);
  int64_t all = grid.getNumRanks() + servers;
  LinkKind link = machine.linkOf(all);
  action.bytes = isServer ? atServer : bytes;
  action.wireSeconds = std::max(bytes, atServer) * link.cost.beta;
  action.burstSeconds = link.burst * link.cost.beta;
  action.seconds = link.cost.alpha + action.wireSeconds;
  bool isBetween = all > machine.devicesOfNode();
  action.link = isBetween       ? SimLink::between
                : issuer.isHost ? SimLink::none
                                : SimLink::inside;
  if (issuer.isHost)
    action.cpuSeconds =
        isBetween ? std::min(action.seconds,
                             kCopies * action.bytes / issuer.device->bandwidth)
                  : action.wireSeconds;
}

Peers::Peers(ModuleOp module) {
  for (const RankGroups &groups : mixingGroupsOf(module))
    rounds.push_back(leadersOf(groups));
}

Peers::Leaders Peers::leadersOf(const RankGroups &groups) {
  Leaders leaders;
  for (ArrayRef<int64_t> members : groups)
    for (int64_t member : members)
      leaders[member] = members.front();
  return leaders;
}

std::string Peers::groupOf(spmd::CommunicateOp call, int64_t rank,
                           int64_t step) {
  if (call.getKind() == spmd::Collective::mix) {
    int64_t every = dist::GossipAttr::of(call).getEvery();
    if (step % every != int64_t(call.getMixPhase()))
      return "alone: " + std::to_string(rank);
    return "mix: " +
           std::to_string(rounds[size_t(step / every) % rounds.size()][rank]);
  }
  std::string axes = nameOf(call.getAxes());
  // Servers and all that they serve are taken together.
  if (call.getServers())
    return axes + "and servers";
  auto [it, isNew] = byAxes.try_emplace(axes);
  if (isNew)
    it->second = leadersOf(groupsOver(dist::gridOf(call), call.getAxes()));
  return axes + std::to_string(it->second[rank]);
}

} // namespace partita::cost
