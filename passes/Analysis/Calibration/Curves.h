//===- Curves.h - Times of what was not measured ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Curves through the points of a calibration. A launch or a call that was
// measured takes what was measured. Between points:
//
// Launches. Those of one kernel are taken together. Their times follow a sum of
// costs that are proportional to something (a constant, operations, bytes,
// rows, ...; LaunchFeatures.h), with non-negative factors that fit the measured
// times best (least squares of relative errors). That sum grows with the work
// and goes on with the last rate outside of what was measured. What it is off
// by, as a factor, is interpolated in the logarithms of the sizes by kriging
// (Gaussian process regression; Rasmussen and Williams, "Gaussian Processes for
// Machine Learning", 2006, chapter 2): near a measured shape its own deviation
// counts, far from all of them none. The length over which shapes resemble each
// other is the one that predicts each point best from the others
// (leave-one-out, ibid. section 5.4.2), which also gives the error.
//
// Calls. For the same call among as many ranks: between two sizes along the
// line in logarithms; below the smallest the smallest, above the largest with
// its rate. Among other numbers of ranks by the closed form of the algorithm,
// whose alpha and beta fit the measured calls best, times what the nearest
// measured number of ranks is off by.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_CALIBRATION_CURVES_H
#define PARTITA_PASSES_ANALYSIS_CALIBRATION_CURVES_H

#include "passes/Analysis/Calibration/Calibration.h"
#include "passes/Analysis/Cost/MeasuredTimes.h"

namespace partita::cost {

/// How far predictions of points from all others are off.
struct CrossValidation {
  std::string kernel;
  Load load;
  /// |predicted / measured - 1| of each point, and the largest of them.
  std::vector<double> errors;
  double worst = 0;
  /// The point that is off the most.
  std::string worstPoint;
};

/// Times of launches on one kind of device.
class DeviceCurves : public DeviceTimes {
public:
  explicit DeviceCurves(const Calibration &calibration);
  ~DeviceCurves() override;

  std::optional<Estimate> launch(const LaunchShape &shape,
                                 Load load) const override;
  double peakFlops() const override { return peak; }
  double cost(llvm::StringRef name) const override;
  const StreamCurve *stream(Load load) const override;

  /// The best rates that were measured on one thread: operations and bytes per
  /// second, each at least those of the fastest launch.
  double flops() const { return bestFlops; }
  double bandwidth() const { return bestBandwidth; }

  /// Each point predicted from the others, by kernel and load, in the order of
  /// the names.
  std::vector<CrossValidation> crossValidate() const;

private:
  class Family;

  void addStream(const LaunchPoint &point);
  std::optional<Estimate> launchAlone(const LaunchShape &shape,
                                      Load load) const;
  const Family *familyOf(llvm::StringRef kernel, Load load) const;

  /// By kernel, then the loads under which it was measured.
  std::map<std::string, std::vector<std::unique_ptr<Family>>, std::less<>>
      families;
  std::vector<std::pair<Load, StreamCurve>> streams;
  std::map<std::string, Measurement> costs;
  /// How much longer launches take one after the other than each by itself at
  /// best; 1 where that was not measured.
  double inSequence = 1;
  double bestFlops = 0, bestBandwidth = 0, peak = 1;
};

/// Times of calls on one level of links.
class LinkCurves : public LinkTimes {
public:
  /// The calls of this level; there must be one.
  LinkCurves(const Calibration &calibration, LinkLevel level);

  std::optional<Estimate> seconds(const CallShape &call) const override;
  double cpuSeconds(const CallShape &call) const override;

  /// What a message takes by the fit to all calls.
  AlphaBeta link() const { return fitted; }

private:
  struct Curve {
    CallKind kind = CallKind::all_reduce;
    std::string algorithm;
    int64_t ranks = 2, perNode = 1;
    /// By size, ascending.
    std::vector<CallPoint> points;
  };
  struct Fit {
    CallKind kind = CallKind::all_reduce;
    std::string algorithm;
    AlphaBeta time, cpu;
  };

  Estimate at(const Curve &curve, double bytes, bool isCpu) const;
  std::optional<Estimate> predict(const CallShape &call, bool isCpu) const;
  std::optional<Estimate> predictWith(llvm::StringRef algorithm,
                                      const CallShape &call, bool isCpu) const;

  LinkLevel level;
  std::vector<Curve> curves;
  std::vector<Fit> fits;
  AlphaBeta fitted;
};

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_CALIBRATION_CURVES_H
