//===- LaunchFeatures.h - What the time of a launch depends on --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Numbers by which launches of one kernel are compared.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_COST_LAUNCHFEATURES_H
#define PARTITA_PASSES_ANALYSIS_COST_LAUNCHFEATURES_H

#include "passes/Analysis/Cost/LaunchShape.h"

namespace partita::cost {

struct LaunchFeatures {
  /// Amounts that may cost time in proportion; the first is 1, the launch
  /// itself. All launches of one kernel have the same ones in one order.
  std::vector<double> work;
  /// Coordinates in which shapes that resemble each other lie together:
  /// logarithms to base 2 of sizes, and flags.
  std::vector<double> place;
};

LaunchFeatures featuresOf(const LaunchShape &shape);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_COST_LAUNCHFEATURES_H
