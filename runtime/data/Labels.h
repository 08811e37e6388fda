//===- Labels.h - Labels that are derived or ignored ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The labels of a causal language model, and the count of ignored labels.
// Counting before the first step lets every rank know each batch's denominator
// without a collective. Where that is not possible, ranks count in every step.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DATA_LABELS_H
#define PARTITA_DATA_LABELS_H

#include "data/Samples.h"
#include "partita/backend.h"
#include "step/LabelRules.h"

namespace partita {

class RankLog;

/// Whether a name has a word such as "label" or "target".
bool namesTargets(const std::string &name);

/// Whether the loss compares with an input. Of a model that computes its own
/// loss, only the input's name may tell.
bool isTarget(const Program &program, const Input &input);

/// Makes the class labels of `data` what kernels take: next tokens for a causal
/// language model, and -1 where ignored. `mask`, of i64, is the attention mask
/// of a model that has no such input, or null.
void prepareLabels(const Program &program, DataSet &data,
                   std::unique_ptr<SampleSource> mask = nullptr);

/// Whether samples of one class follow each other far more often than by
/// chance. Looks at some thousands; false without one class label per sample.
bool isSortedByLabel(const Program &program, const DataSet &data);

/// Returns true if the labels are counted by each rank for its part of a step,
/// because they differ between epochs or are too large to read ahead of the
/// run.
bool countsLabelsPerStep(const Program &program, const DataSet &data);

/// Replicas add up the labels of so many steps while they take as many before
/// these. Other plans get 0, and count each step when it begins.
std::int64_t stepsCountedAtOnce(const Program &program);
inline std::int64_t stepsCountedAhead(const Program &program) {
  return std::max<std::int64_t>(2 * stepsCountedAtOnce(program) - 1, 0);
}

/// What some labels weigh, and how many they are.
struct LabelTally {
  double weight = 0, labels = 0;
};

/// What the labels of each sample weigh in the loss.
class LabelCounts {
public:
  /// Gives the sample at a place.
  using Order = std::function<std::int64_t(std::int64_t)>;

  /// Reads, and so checks, the labels at the first `places` places. All ranks
  /// call it and share the work. Returns the signal that stopped it, or 0.
  int scan(const Program &program, const DataSet &data, std::int64_t places,
           const Order &order, World &world, RankLog &log);

  /// Over all scanned samples.
  std::int64_t ignored() const { return total; }

  /// The mean weight of a batch's labels.
  double countedShare(std::int64_t batch, const Order &order) const;

private:
  std::int64_t perSample = 1, total = 0;
  double firstWeight = 1;
  /// Empty while all samples weigh as much as the first.
  std::vector<double> weightOf;
};

} // namespace partita

#endif // PARTITA_DATA_LABELS_H
