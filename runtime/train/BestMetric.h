//===- BestMetric.h - The figure that tells the best step -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_BESTMETRIC_H
#define PARTITA_RUNTIME_TRAIN_BESTMETRIC_H

#include "train/Scores.h"

namespace partita {

/// This is what --best-metric gives.
struct BestMetric {
  /// Returns nothing unless `text` is NAME, NAME:min or NAME:max.
  static std::optional<BestMetric> parse(std::string text);

  /// Returns NaN if an evaluation lacks the figure.
  double valueIn(const EvaluationResult &result) const;
  bool improves(double value, std::optional<double> best) const;
  /// Returns the names that `program` reports, with `topK` as --top-k.
  static std::vector<std::string> namesOf(const Program &program,
                                          std::int64_t topK);

  /// This is a key of the metrics file, without "eval_".
  std::string name = "loss";
  bool isMaximized = false;
};

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_BESTMETRIC_H
