//===- Poseidon.h - Poseidon's choice over a network ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What Poseidon's cost table (passes/Analysis/Cost/ParameterServer.h) says of
// layers and of whole networks.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_PUBLISHED_POSEIDON_H
#define PARTITA_TOOLS_LIB_PUBLISHED_POSEIDON_H

#include "passes/Analysis/Cost/ParameterServer.h"
#include "tools/lib/Published/Networks.h"

namespace partita::published {

/// The most nodes, all of which train and serve, on which factors move no more
/// floats than servers: K P is at most the harmonic mean of M and N.
double mostNodesForFactors(const cost::Connected &layer);

/// Bytes in and out of a node in a step.
struct Traffic {
  double servers = 0;
  /// With factors for the weights where they move less.
  double hybrid = 0;
};
Traffic trafficOf(const Network &network, double samples, double nodes);

} // namespace partita::published

#endif // PARTITA_TOOLS_LIB_PUBLISHED_POSEIDON_H
