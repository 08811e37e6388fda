//===- LayerChain.h - The chain of a trained step ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_COST_LAYERCHAIN_H
#define PARTITA_PASSES_PLAN_COST_LAYERCHAIN_H

#include "dialects/Dist/Interfaces/PipelineChoice.h"
#include "dialects/Dist/Machine/Machine.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Plan/Cost/Chain.h"
#include <memory>

namespace partita::stages {

class StepLayers;

/// The layers of a step after the train phase, planned or not. Its methods may
/// be called from several threads.
class LayerChain : public Chain {
public:
  /// A layer has one large weight, and begins where the fewest bytes cross. If
  /// that gives more than `most` layers, the widest cuts are left out. If it
  /// gives fewer than `least`, every operation that can begin a stage begins a
  /// layer, which may still be too few.
  explicit LayerChain(mlir::func::FuncOp step, int least = 2, int most = 256);

  /// Returns the times of each layer for `samples` samples on one device. They
  /// are scaled to the group's profile, if it has one.
  std::vector<LayerSeconds> secondsOn(const cost::DeviceGroup &group,
                                      int64_t samples,
                                      cost::Load load = {}) const;

  /// Returns the layer of a forward or backward operation of the step, or -1
  /// for one that each stage computes for itself.
  int layerOf(mlir::Operation *op) const;

  /// Returns PipelineChoice::firstLayers for Cuts::firstLayers.
  std::vector<std::string> namesOf(llvm::ArrayRef<int> firstLayers) const;

  /// Returns the layers in which the stages begin that the rules and the first
  /// layers of `choice` make, beginning with 0. It is empty if `choice` does
  /// not name every stage, and after a refusal.
  std::vector<int> firstLayersOf(const dist::PipelineChoice &choice) const;

  /// Returns the finest layers, of which those of the chain are runs.
  const StepLayers &getStepLayers() const;

private:
  struct Details;
  std::shared_ptr<const Details> details;
};

} // namespace partita::stages

#endif // PARTITA_PASSES_PLAN_COST_LAYERCHAIN_H
