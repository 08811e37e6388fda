//===- Steps.h - Training steps as simulator programs -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Steps of data-parallel training for the simulator, from a network's layers
// and the time that one device takes for them. Every rank does the same, so a
// step is one class.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_PUBLISHED_STEPS_H
#define PARTITA_TOOLS_LIB_PUBLISHED_STEPS_H

#include "passes/Analysis/Cost/Simulator.h"
#include "tools/lib/Published/Networks.h"
#include <functional>

namespace partita::published {

/// Seconds of a layer in each direction.
struct LayerSeconds {
  double forward = 0, backward = 0;
};

/// Deals the compute seconds of a step out by operations. Going backward a
/// layer takes its operations twice, for the gradients of its weight and of its
/// input; the first layer only once.
std::vector<LayerSeconds> layerSeconds(const Network &network,
                                       double stepSeconds);

/// Gradients that travel together.
struct Exchange {
  /// Index of the last layer, in the order of the backward pass, whose gradient
  /// is in it: it begins when that is made.
  size_t layer = 0;
  /// On the comm stream.
  double seconds = 0;
  /// What a rank sends.
  double bytes = 0;
  std::string name;
};

struct StepShape {
  const Network *network = nullptr;
  /// Of the forward and the backward pass on a device.
  double computeSeconds = 0;
  int64_t ranks = 1;
  /// In the order in which they are issued.
  std::vector<Exchange> exchanges;
  /// Exchanges begin as soon as their gradients are made (wait-free
  /// backpropagation), or after the backward pass.
  bool isOverlapped = true;
  /// What the device computes after all has arrived.
  double afterSeconds = 0;
};

/// The step: the next one begins when all exchanges of this have ended.
cost::SimClass stepProgram(const StepShape &shape);

/// Seconds from one step to the next, as the simulator plays them.
double simulatedSeconds(const StepShape &shape);

/// Exchanges as a background thread makes them: it wakes up every `cycle`
/// seconds, takes the gradients that are ready by then, in their order, up to
/// `largest` bytes, and sends them in one call before it sleeps again. A
/// gradient that is larger travels alone. `callSeconds` prices a call of so
/// many bytes.
std::vector<Exchange>
fusedExchanges(const Network &network, double computeSeconds, double cycle,
               double largest,
               const std::function<double(double bytes)> &callSeconds);

} // namespace partita::published

#endif // PARTITA_TOOLS_LIB_PUBLISHED_STEPS_H
