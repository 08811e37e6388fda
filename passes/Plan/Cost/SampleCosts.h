//===- SampleCosts.h - Times of layers by their samples ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_COST_SAMPLECOSTS_H
#define PARTITA_PASSES_PLAN_COST_SAMPLECOSTS_H

#include "passes/Analysis/Cost/LaunchShape.h"
#include "passes/Partition/SampleFlow.h"
#include "passes/Plan/Cost/Chain.h"
#include <map>

namespace partita::stages {

/// Where the values of a step have their samples. Unlike SampleFlow it accepts
/// samples that mix: what depends on the mix has no axis.
llvm::DenseMap<mlir::Value, SampleAxis> findSampleAxes(mlir::func::FuncOp step,
                                                       int64_t batch);

/// The launches of a step by layer. Equal ones are priced once, which makes a
/// model of repeated blocks as cheap to price as one block.
class SampleCosts {
public:
  explicit SampleCosts(int64_t batch) : batch(batch) {}

  /// Adds the time of `op` to a member of the seconds of `layer`.
  void add(mlir::Operation *op, int layer, double LayerSeconds::*pass,
           const llvm::DenseMap<mlir::Value, SampleAxis> &axes);

  std::vector<LayerSeconds> secondsOf(int layers, int64_t samples,
                                      const cost::DeviceKind &device,
                                      cost::Load load) const;

private:
  struct Tensor {
    cost::TensorShape shape;
    /// The dimension with the samples, or -1.
    int dim = -1;
    /// It stays inside a loop of point-wise operations.
    bool isFused = false;
  };
  struct Launch {
    llvm::StringRef kernel;
    mlir::DictionaryAttr attributes;
    llvm::SmallVector<Tensor, 4> inputs, outputs;
  };
  struct Use {
    size_t launch;
    int layer;
    double LayerSeconds::*pass;
  };

  double secondsOf(const Launch &launch, int64_t samples,
                   const cost::DeviceKind &device, cost::Load load) const;

  int64_t batch;
  std::vector<Launch> launches;
  std::map<std::vector<intptr_t>, size_t> known;
  std::vector<Use> uses;
};

} // namespace partita::stages

#endif // PARTITA_PASSES_PLAN_COST_SAMPLECOSTS_H
