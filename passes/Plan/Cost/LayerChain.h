//===- LayerChain.h - The places where a step can be cut --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_COST_LAYERCHAIN_H
#define PARTITA_PASSES_PLAN_COST_LAYERCHAIN_H

#include "dialects/Dist/Interfaces/PipelineChoice.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include <memory>

namespace partita::stages {

class StepLayers;

/// Returns the element of a list of modules that a weight belongs to, as
/// "model.layers.3" of "model.layers.3.mlp.weight", or "".
llvm::StringRef blockOfWeight(llvm::StringRef name);

/// Joins the operations of a step into layers, between which a stage may begin.
/// It knows no prices; ChainCost adds those. The step may be planned or not.
class LayerChain {
public:
  /// A layer has one large weight, and begins where the fewest bytes cross. If
  /// that gives more than `most` layers, wide cuts inside blocks are left out.
  /// If it gives fewer than `least`, every operation that can begin a stage
  /// begins a layer, which may still be too few.
  explicit LayerChain(mlir::func::FuncOp step, int least = 2, int most = 256);

  int size() const { return int(firstFineLayers.size()); }
  /// Returns what a plan calls the stage that begins at a layer.
  const std::string &nameOf(int layer) const;

  /// Returns the layer of a forward or backward operation of the step, or -1
  /// for one that each stage computes for itself.
  int layerOf(mlir::Operation *op) const;

  /// Returns PipelineChoice::firstLayers for stages that begin at these layers.
  std::vector<std::string> namesOf(llvm::ArrayRef<int> firstLayers) const;

  /// Returns the layers in which the stages begin that the rules and the first
  /// layers of `choice` make, beginning with 0. It is empty if `choice` does
  /// not name every stage, and after a refusal.
  std::vector<int> firstLayersOf(const dist::PipelineChoice &choice) const;

  /// Returns the finest layers, of which those of the chain are runs.
  const StepLayers &getStepLayers() const { return *fine; }

private:
  int layerOfFine(int fineLayer) const;

  std::shared_ptr<const StepLayers> fine;
  std::vector<int> firstFineLayers;
};

} // namespace partita::stages

#endif // PARTITA_PASSES_PLAN_COST_LAYERCHAIN_H
