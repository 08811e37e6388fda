//===- WhatIf.cpp - Machines of which something is faster -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Simulator/WhatIf.h"
#include "llvm/ADT/STLExtras.h"

namespace partita::cost {

llvm::StringRef nameOf(Resource resource) {
  switch (resource) {
  case Resource::flops:
    return "operations per second";
  case Resource::memoryBandwidth:
    return "memory bandwidth";
  case Resource::devices:
    return "speed of the devices";
  case Resource::insideBandwidth:
    return "bandwidth inside nodes";
  case Resource::insideLatency:
    return "latency inside nodes";
  case Resource::betweenBandwidth:
    return "bandwidth between nodes";
  case Resource::betweenLatency:
    return "latency between nodes";
  case Resource::insideLink:
    return "speed of the link inside nodes";
  case Resource::betweenLink:
    return "speed of the link between nodes";
  case Resource::hostLink:
    return "speed of the link to host memory";
  }
  return "";
}

std::vector<Resource> resourcesOf(const Machine &machine) {
  std::vector<Resource> resources;
  bool hasFigures = false, isMeasured = false;
  for (const DeviceGroup &group : machine.groups)
    (group.kind.curves || !group.profile.points.empty() ? isMeasured
                                                        : hasFigures) = true;
  if (isMeasured)
    resources.push_back(Resource::devices);
  else if (hasFigures)
    resources.insert(resources.end(),
                     {Resource::flops, Resource::memoryBandwidth});
  auto addLink = [&](const LinkKind &link, bool isUsed, Resource bandwidth,
                     Resource latency, Resource measured) {
    if (!isUsed)
      return;
    if (link.curves)
      resources.push_back(measured);
    else
      resources.insert(resources.end(), {bandwidth, latency});
  };
  addLink(machine.inside, machine.devices() > machine.nodes(),
          Resource::insideBandwidth, Resource::insideLatency,
          Resource::insideLink);
  addLink(machine.between, machine.nodes() > 1, Resource::betweenBandwidth,
          Resource::betweenLatency, Resource::betweenLink);
  return resources;
}

Machine withMore(Machine machine, Resource resource, double factor) {
  switch (resource) {
  case Resource::flops:
    for (DeviceGroup &group : machine.groups)
      group.kind.flops *= factor;
    break;
  case Resource::memoryBandwidth:
    for (DeviceGroup &group : machine.groups)
      group.kind.bandwidth *= factor;
    break;
  case Resource::insideBandwidth:
    machine.inside.cost.beta /= factor;
    break;
  case Resource::insideLatency:
    machine.inside.cost.alpha /= factor;
    break;
  case Resource::betweenBandwidth:
    for (LinkKind *link : machine.networkLinks())
      link->cost.beta /= factor;
    break;
  case Resource::betweenLatency:
    for (LinkKind *link : machine.networkLinks())
      link->cost.alpha /= factor;
    break;
  case Resource::devices:
  case Resource::insideLink:
  case Resource::betweenLink:
  case Resource::hostLink:
    break;
  }
  return machine;
}

std::vector<SimClass> withMore(std::vector<SimClass> classes, Resource resource,
                               double factor) {
  auto isOf = [&](const SimAction &action) {
    if (resource == Resource::hostLink)
      return action.kind == SimAction::Kind::copy;
    if (resource == Resource::devices)
      return action.kind == SimAction::Kind::launch;
    return action.kind == SimAction::Kind::call &&
           ((resource == Resource::insideLink &&
             action.link == SimLink::inside) ||
            (resource == Resource::betweenLink &&
             action.link == SimLink::between));
  };
  auto hasten = [&](SimAction &action) {
    if (!isOf(action))
      return;
    action.seconds /= factor;
    action.crowdedSeconds /= factor;
    action.wireSeconds /= factor;
    action.burstSeconds /= factor;
  };
  for (SimClass &program : classes) {
    program.cohorts = withMore(std::move(program.cohorts), resource, factor);
    for (SimAction &action : program.step) {
      hasten(action);
      llvm::for_each(action.rounds, hasten);
      llvm::for_each(action.messages, hasten);
    }
  }
  return classes;
}

} // namespace partita::cost
