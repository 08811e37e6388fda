//===- MeasuredTimes.h - What the cost model asks of a calibration -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_COST_MEASUREDTIMES_H
#define PARTITA_PASSES_ANALYSIS_COST_MEASUREDTIMES_H

#include "dialects/Dist/Machine/Machine.h"
#include "dialects/NN/Kernels/Kernel.h"
#include "passes/Analysis/Cost/CacheModel.h"

namespace partita::cost {

struct CallShape;
using nn::LaunchShape;

/// Times of launches on one kind of device.
class DeviceTimes {
public:
  virtual ~DeviceTimes() = default;
  /// What a launch takes in a program. Nothing if its kernel was not measured.
  virtual std::optional<Estimate> launch(const LaunchShape &shape,
                                         Load load) const = 0;
  /// Operations per second that `launch` never exceeds for a contraction.
  virtual double peakFlops() const = 0;
  /// Seconds of one of Calibration::costs; 0 if it was not measured.
  virtual double cost(llvm::StringRef name) const = 0;
  /// How long bytes take that have left the caches; null if not measured.
  virtual const StreamCurve *stream(Load load) const = 0;
};

/// Times of collectives on one level of links.
class LinkTimes {
public:
  virtual ~LinkTimes() = default;
  /// Nothing for a kind that was not measured, and for ranks on several nodes
  /// of which some share one, unless just that was measured.
  virtual std::optional<Estimate> seconds(const CallShape &call) const = 0;
  /// 0 where `seconds` has nothing.
  virtual double cpuSeconds(const CallShape &call) const = 0;
};

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_COST_MEASUREDTIMES_H
