//===- GpuCost.h - Launches on GPU presets ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_COST_GPUCOST_H
#define PARTITA_PASSES_ANALYSIS_COST_GPUCOST_H

#include "dialects/Dist/Machine/GpuEfficiency.h"
#include "passes/Analysis/Cost/StagedCopies.h"
#include <cmath>

namespace partita::cost {

/// Seconds of a kernel that has next to nothing to do.
constexpr double kLaunch = 2.7e-6;

/// Prices a launch as the kernels that the CUDA runtime runs for it.
class GpuCost {
public:
  GpuCost(const DeviceKind &device, const GpuEfficiency &gpu)
      : device(device), gpu(gpu) {}

  double seconds(const LaunchShape &shape) const;
  /// That is the time of the kernel or library itself, and of these copies.
  double seconds(const StagedCopies &copies) const;
  /// A lower bound of the seconds of all shards of a contraction together.
  double leastSeconds(const LaunchShape &shape) const;

private:
  /// `batch` matmuls of m x k by k x n, which move `bytes` together.
  struct Product {
    double batch, m, n, k, bytes;
  };

  static double roundUp(double size, double unit) {
    return std::ceil(size / unit) * unit;
  }
  double streamSeconds(double bytes) const;
  double rowSeconds(double bytes) const;
  double productSeconds(const Product &product, ProductCurve curve) const;
  /// These two return curves whose rate is in operations per second.
  ProductCurve matmulCurve(const LaunchShape &shape) const;
  ProductCurve convCurve(const LaunchShape &shape) const;

  double kernelSeconds(const LaunchShape &shape) const;
  double matmulSeconds(const LaunchShape &shape) const;
  double routedSeconds(const LaunchShape &shape) const;
  double convSeconds(const LaunchShape &shape) const;
  double lossSeconds(const LaunchShape &shape) const;
  double linearAttentionSeconds(const LaunchShape &shape) const;
  double recurrentSeconds(const LaunchShape &shape) const;

  // These are in AttentionCost.cpp.
  struct AttentionWork;
  double attentionSeconds(const LaunchShape &shape) const;
  double cudnnAttentionSeconds(const AttentionWork &work) const;
  double secondsAroundTiles(const AttentionWork &work) const;
  double matmulAttentionSeconds(const AttentionWork &work) const;
  double blockedAttentionSeconds(const AttentionWork &work) const;
  /// Returns operations per second that no shard of the attention exceeds.
  double bestAttentionRate(const LaunchShape &shape) const;

  const DeviceKind &device;
  const GpuEfficiency &gpu;
};

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_COST_GPUCOST_H
