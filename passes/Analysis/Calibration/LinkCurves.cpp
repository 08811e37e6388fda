//===- LinkCurves.cpp - Times of calls that were not measured -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Calls; launches are in Curves.cpp.
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Calibration/Curves.h"
#include "passes/Analysis/Calibration/Kriging.h"
#include "llvm/ADT/STLExtras.h"
#include <cmath>

namespace partita::cost {

namespace {

/// Messages that wait for one another, and bytes that a rank sends: what alpha
/// and beta stand before in the closed form of each algorithm.
struct Terms {
  double steps = 0, bytes = 0;
};

Terms termsOf(CallKind kind, llvm::StringRef algorithm, double bytes,
              const Placement &place) {
  double ranks = double(place.ranks);
  double others = bytes * (ranks - 1) / ranks;
  switch (kind) {
  case CallKind::all_reduce:
    if (algorithm == "ring")
      return {2 * (ranks - 1), 2 * others};
    if (algorithm == "tree")
      return {double(steps(place.ranks)), double(steps(place.ranks)) * bytes};
    if (algorithm == "hierarchical" && place.perNode > 1 && place.nodes() > 1) {
      double inside = double(place.perNode), nodes = double(place.nodes());
      return {4, 2 * bytes * (inside - 1) / inside +
                     2 * bytes / inside * (nodes - 1) / nodes};
    }
    return {2, 2 * others};
  case CallKind::reduce_scatter:
  case CallKind::all_gather:
    return {1, others};
  case CallKind::exchange:
    return {1, bytes};
  }
  return {};
}

double valueOf(const CallPoint &point, bool isCpu) {
  // A share of the time that could not be told from none.
  constexpr double kLeast = 1e-9;
  return isCpu ? std::max(point.cpuSeconds, kLeast) : point.time.seconds;
}

/// alpha and beta of the points, by least squares of relative errors.
AlphaBeta fit(llvm::ArrayRef<const CallPoint *> points, bool isCpu) {
  std::vector<std::vector<double>> rows;
  for (const CallPoint *point : points) {
    Terms terms = termsOf(point->call.kind, point->call.algorithm,
                          point->call.bytes, point->call.place);
    double value = valueOf(*point, isCpu);
    rows.push_back({terms.steps / value, terms.bytes / value});
  }
  std::vector<double> factors =
      nonNegativeLeastSquares(rows, std::vector<double>(rows.size(), 1.0));
  return factors.size() == 2 ? AlphaBeta{factors[0], factors[1]} : AlphaBeta();
}

bool isAutomatic(const CallShape &call) {
  return call.kind == CallKind::all_reduce &&
         (call.algorithm.empty() || call.algorithm == "automatic");
}

} // namespace

LinkCurves::LinkCurves(const Calibration &calibration, LinkLevel level)
    : level(level) {
  std::map<std::pair<CallKind, std::string>, std::vector<const CallPoint *>>
      kinds;
  std::vector<const CallPoint *> all;
  for (const CallPoint &point : calibration.calls) {
    if (point.level != level)
      continue;
    const CallShape &call = point.call;
    kinds[{call.kind, call.algorithm}].push_back(&point);
    all.push_back(&point);
    auto it = llvm::find_if(curves, [&](const Curve &curve) {
      return curve.kind == call.kind && curve.algorithm == call.algorithm &&
             curve.ranks == call.place.ranks &&
             curve.perNode == call.place.perNode;
    });
    if (it == curves.end())
      it = curves.insert(it, {call.kind,
                              call.algorithm,
                              call.place.ranks,
                              call.place.perNode,
                              {}});
    it->points.push_back(point);
  }
  for (Curve &curve : curves) {
    llvm::stable_sort(curve.points, [](const CallPoint &a, const CallPoint &b) {
      return a.call.bytes < b.call.bytes;
    });
    // The later one of two of the same size is newer.
    std::vector<CallPoint> kept;
    for (CallPoint &point : curve.points) {
      if (!kept.empty() && kept.back().call.bytes == point.call.bytes)
        kept.pop_back();
      kept.push_back(std::move(point));
    }
    curve.points = std::move(kept);
  }
  for (const auto &[kind, points] : kinds)
    fits.push_back({kind.first, kind.second, fit(points, /*isCpu=*/false),
                    fit(points, /*isCpu=*/true)});
  fitted = fit(all, /*isCpu=*/false);
}

Estimate LinkCurves::at(const Curve &curve, double bytes, bool isCpu) const {
  const std::vector<CallPoint> &points = curve.points;
  auto value = [&](size_t i) { return valueOf(points[i], isCpu); };
  Estimate estimate;
  estimate.basis = Basis::interpolated;
  auto after = llvm::find_if(points, [&](const CallPoint &point) {
    return point.call.bytes >= bytes;
  });
  size_t next = size_t(after - points.begin());
  if (next < points.size() && points[next].call.bytes == bytes) {
    estimate.seconds = value(next);
    estimate.basis = Basis::measured;
    estimate.relativeError = points[next].time.spread;
    return estimate;
  }
  if (next == 0) {
    // What is smaller takes as many messages.
    estimate.seconds = value(0);
    estimate.relativeError = points[0].time.spread;
    return estimate;
  }
  size_t before = next - 1;
  estimate.relativeError = points[before].time.spread;
  if (next == points.size()) {
    estimate.basis = Basis::extrapolated;
    double last = value(before), size = points[before].call.bytes;
    double rate = last / size;
    if (before > 0)
      rate = std::max(0.0, (last - value(before - 1)) /
                               (size - points[before - 1].call.bytes));
    estimate.seconds = last + rate * (bytes - size);
    return estimate;
  }
  double low = points[before].call.bytes, high = points[next].call.bytes;
  double share = std::log(bytes / low) / std::log(high / low);
  estimate.seconds = std::exp((1 - share) * std::log(value(before)) +
                              share * std::log(value(next)));
  estimate.relativeError =
      std::max(points[before].time.spread, points[next].time.spread);
  return estimate;
}

std::optional<Estimate> LinkCurves::predictWith(llvm::StringRef algorithm,
                                                const CallShape &call,
                                                bool isCpu) const {
  const Curve *nearest = nullptr;
  auto apart = [&](const Curve &curve) {
    return std::abs(std::log(double(curve.ranks) / double(call.place.ranks)));
  };
  for (const Curve &curve : curves) {
    if (curve.kind != call.kind || curve.algorithm != algorithm)
      continue;
    // On hosts the place of ranks on nodes matters; elsewhere there is one.
    bool isAlike =
        level != LinkLevel::hosts ||
        (curve.perNode == call.place.perNode && call.place.groupsPerNode == 1);
    if (isAlike && (!nearest || apart(curve) < apart(*nearest)))
      nearest = &curve;
  }
  if (!nearest)
    return std::nullopt;
  Estimate estimate = at(*nearest, call.bytes, isCpu);
  if (nearest->ranks == call.place.ranks)
    return estimate;
  auto fit = llvm::find_if(fits, [&](const Fit &fit) {
    return fit.kind == call.kind && fit.algorithm == algorithm;
  });
  const AlphaBeta &cost = isCpu ? fit->cpu : fit->time;
  auto closed = [&](const Placement &place) {
    Terms terms = termsOf(call.kind, algorithm, call.bytes, place);
    return terms.steps * cost.alpha + terms.bytes * cost.beta;
  };
  Placement there{nearest->ranks, nearest->perNode, 1};
  double from = closed(there), to = closed(call.place);
  if (from > 0)
    estimate.seconds *= to / from;
  estimate.basis = Basis::extrapolated;
  return estimate;
}

std::optional<Estimate> LinkCurves::predict(const CallShape &call,
                                            bool isCpu) const {
  if (!isAutomatic(call))
    return predictWith(call.algorithm, call, isCpu);
  // What the channel chooses by itself was measured under that name.
  return predictWith("automatic", call, isCpu);
}

std::optional<Estimate> LinkCurves::seconds(const CallShape &call) const {
  return predict(call, /*isCpu=*/false);
}

double LinkCurves::cpuSeconds(const CallShape &call) const {
  std::optional<Estimate> estimate = predict(call, /*isCpu=*/true);
  return estimate ? estimate->seconds : 0;
}

} // namespace partita::cost
