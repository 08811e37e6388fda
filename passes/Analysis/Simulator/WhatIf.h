//===- WhatIf.h - Machines of which something is faster ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What a step would gain from a better machine, resource by resource: where it
// gains most is its bottleneck. The program stays the same.
//
// What a data sheet gives is changed in the machine. Measured times are divided
// in the simulated actions, as nobody knows which figure they depend on.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_SIMULATOR_WHATIF_H
#define PARTITA_PASSES_ANALYSIS_SIMULATOR_WHATIF_H

#include "dialects/Dist/Machine/Machine.h"
#include "passes/Analysis/Simulator/Simulator.h"

namespace partita::cost {

enum class Resource {
  /// Operations per second of devices, and bytes per second of their memory.
  flops,
  memoryBandwidth,
  /// Both, of devices with measured times.
  devices,
  insideBandwidth,
  insideLatency,
  betweenBandwidth,
  betweenLatency,
  /// Links with measured times.
  insideLink,
  betweenLink,
  /// Only a program that offloads uses it, so `resourcesOf` leaves it out.
  hostLink
};

/// "operations per second", ...
llvm::StringRef nameOf(Resource resource);

/// The resources that a machine has, of those that its figures tell apart.
std::vector<Resource> resourcesOf(const Machine &machine);

/// The machine with `factor` times as much of a resource: a latency is divided
/// by it. The same machine for measured resources.
Machine withMore(Machine machine, Resource resource, double factor);

/// The same for measured resources: launches or calls take 1 / `factor` of
/// their time. Otherwise the same actions.
std::vector<SimClass> withMore(std::vector<SimClass> classes, Resource resource,
                               double factor);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_SIMULATOR_WHATIF_H
