//===- BeforeAndAfter.cpp - Says what tuning has changed ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/metrics/BeforeAndAfter.h"

#include <algorithm>
#include <cmath>
#include <cstdio>
#include <sstream>

using namespace partita;

/// Even a good run moves the loss or Dice score of a good model a little,
/// either way. A change counts only if it exceeds this fraction of the earlier
/// value.
static constexpr double kClearShare = 0.1;

static bool hasHigherLoss(const EvaluationSummary &before,
                          const EvaluationSummary &after) {
  // A classifier whose loss is near 0 can double it and give the same answers.
  constexpr double kClearNats = 0.25;
  return !(after.loss - before.loss <=
           std::max(kClearShare * std::abs(before.loss),
                    before.isClassifier ? kClearNats : 0));
}

/// The drop must exceed a percentage point, and twice its standard error.
static bool hasLowerAccuracy(const EvaluationSummary &before,
                             const EvaluationSummary &after) {
  if (!before.accuracy || !after.accuracy)
    return false;
  const double a = *before.accuracy, b = *after.accuracy;
  return a - b > std::max(0.01, 2 * std::sqrt((a * (1 - a) + b * (1 - b)) /
                                              std::max(after.labels, 1.0)));
}

void partita::reportChange(const EvaluationSummary &before,
                           const EvaluationSummary &after,
                           const std::string &samples,
                           const std::string &result, bool isQuiet) {
  std::ostringstream change;
  change.precision(4);
  change << "loss " << before.loss << " to " << after.loss;
  if (before.accuracy && after.accuracy)
    change << ", accuracy " << 100 * *before.accuracy << " to "
           << 100 * *after.accuracy << " %";
  bool hasLowerDice = false;
  if (before.dice && after.dice) {
    change << ", Dice " << *before.dice << " to " << *after.dice;
    hasLowerDice = *after.dice < (1 - kClearShare) * *before.dice;
  }
  if (!isQuiet)
    std::printf("before and after    %s on %s\n", change.str().c_str(),
                samples.c_str());
  std::fflush(stdout);
  if (hasHigherLoss(before, after) || hasLowerAccuracy(before, after) ||
      hasLowerDice)
    std::fprintf(stderr,
                 "note: the model %s is worse than the one that the run "
                 "began with: %s on %s; try a smaller --lr or fewer steps, and "
                 "check the labels and the loss\n",
                 result.c_str(), change.str().c_str(), samples.c_str());
}
