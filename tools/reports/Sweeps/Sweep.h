//===- Sweep.h - steps on many machines -------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_SWEEPS_SWEEP_H
#define PARTITA_TOOLS_REPORTS_SWEEPS_SWEEP_H

#include "tools/reports/Steps/StepSimulator.h"
#include "tools/reports/Sweeps/SweepKeys.h"
#include "tools/reports/Writers/Printer.h"

namespace partita::sweep {

/// One combination of a machine and values.
struct SweepPoint {
  /// Resolves the ranks and the grid's `*`; `result` says if that fails.
  explicit SweepPoint(ModelOptions asked);

  /// Before and after resolving.
  ModelOptions asked, options;
  size_t machine = 0;
  /// By dimension; null where the point does not vary it.
  std::vector<const SweepValue *> values;
  StepResult result;
};

struct Sweep {
  static constexpr size_t kMostPoints = 10000;

  std::vector<cost::Machine> machines;
  /// The attention on each machine. If this is empty, the options give it.
  std::vector<AttentionMode> attention;
  std::vector<SweepDimension> dimensions;
  /// Vary one dimension at a time, rather than all combinations.
  bool eachAlone = false;
  /// Of an epoch, or 0.
  int64_t samples = 0;
  /// Adds twice the nodes and twice the batch to `gains`.
  bool doublesNodesAndBatch = true;

  /// In the order of machines and values, the last dimension fastest.
  std::vector<SweepPoint> points;
  /// The points that fit, best first: by price if all have one, else by speed.
  std::vector<const SweepPoint *> ranked;
  bool isByPrice = false;
  /// The best point with each resource doubled.
  std::vector<Variant> gains;

  /// Makes the points; returns what is wrong, or "".
  std::string enumerate(const ModelOptions &options);
  /// Simulates and ranks them, with progress on stderr. Fails after printing
  /// the errors if the model itself cannot be trained.
  llvm::LogicalResult run(StepSimulator &simulator);
};

/// The uniform plans on as many ranks as `point`, the best of each family.
std::vector<Variant> simulateBaselines(StepSimulator &simulator,
                                       const SweepPoint &point);

void printSweep(const report::Printer &out, const Sweep &sweep);
void printCsv(llvm::raw_ostream &os, const Sweep &sweep);
/// The points, their curves, and the best point in detail.
report::Report sweepReport(const std::string &model, const Sweep &sweep,
                           StepSimulator &simulator);

} // namespace partita::sweep

#endif // PARTITA_TOOLS_REPORTS_SWEEPS_SWEEP_H
