//===- Chain.h - A step as a chain of layers --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The figures that decide where a model is cut, free of IR. LayerChain.h reads
// them from a step, and Cuts.h cuts by them.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_COST_CHAIN_H
#define PARTITA_PASSES_PLAN_COST_CHAIN_H

#include <string>
#include <vector>

namespace partita::stages {

/// Consecutive operations that stay in one stage. Bytes are those of one
/// sample, before any split.
struct ChainLayer {
  /// What a plan calls the stage that begins here. No two layers share a name.
  std::string name;
  /// What crosses the cut before the layer in each direction, including the
  /// values that skip it.
  double forwardBytes = 0, backwardBytes = 0;
  /// What the forward pass leaves for the backward pass.
  double savedBytes = 0;
  /// The gradients of activations that exist at once in its backward pass.
  double workingBytes = 0;
};

/// A variable that layers read, with all that is stored for it.
struct ChainWeight {
  /// The value includes its 16-bit copy. A frozen weight has a value only.
  double valueBytes = 0, gradientBytes = 0, stateBytes = 0;
  /// The layers that read it, in increasing order; several if it is tied.
  std::vector<int> layers;
};

struct Chain {
  std::vector<ChainLayer> layers;
  std::vector<ChainWeight> weights;
};

/// What a layer takes for one micro-batch.
struct LayerSeconds {
  double forward = 0, inputGradient = 0, weightGradient = 0;

  double total() const { return forward + inputGradient + weightGradient; }
};

} // namespace partita::stages

#endif // PARTITA_PASSES_PLAN_COST_CHAIN_H
