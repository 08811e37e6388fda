//===- GpuEfficiency.h - What kernels reach on GPUs -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Shares of a data sheet's peaks, from published measurements of single
// kernels. passes/Analysis/Cost/GpuCost.cpp turns them into the time of a
// launch.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_MACHINE_GPUEFFICIENCY_H
#define PARTITA_DIALECTS_DIST_MACHINE_GPUEFFICIENCY_H

#include "dialects/Dist/Machine/Machine.h"

namespace partita::cost {

/// The rate of matmuls, or of convolutions seen as matmuls, over their sizes.
struct ProductCurve {
  /// The share of the peak that large products sustain.
  double rate = 0;
  /// Rows and columns that partly filled tiles add to a result.
  double edge = 0;
  /// The side of a square of results that multiprocessors could have computed
  /// while they wait for the last tiles.
  double idle = 0;
};

/// The rate of one pass of cuDNN's attention over its sizes.
struct AttentionCurve {
  /// The share of the 16-bit peak on long rows with heads of 128 features.
  double rate = 0;
  /// What a query costs to load and store, as a number of further keys.
  double keys = 0;
  /// The rate with heads of 64 features over that with 128.
  double shallow = 1;
};

struct AttentionCurves {
  AttentionCurve forward, backward, deterministicBackward;
};

struct GpuEfficiency {
  /// The compute capability, as 90 for 9.0.
  int capability = 0;
  int multiprocessors = 0;
  /// The share of the memory's bandwidth that a streaming kernel reaches.
  double streaming = 0;
  /// In fp32, and on tensor cores.
  ProductCurve matmul, tensorMatmul, conv, tensorConv;
  AttentionCurves attention = {};
};

/// Returns the curves of a GPU preset, whichever of its figures are overridden,
/// and null for any other device. The name decides, because the IR stores it.
const GpuEfficiency *efficiencyOf(const DeviceKind &device);

} // namespace partita::cost

#endif // PARTITA_DIALECTS_DIST_MACHINE_GPUEFFICIENCY_H
