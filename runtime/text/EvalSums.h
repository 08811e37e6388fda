//===- EvalSums.h - The names of the sums of an evaluation ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The compiler gives these names to results of @eval. Each has a row for every
// sample, and the runtime adds up the rows over the evaluation data.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TEXT_EVALSUMS_H
#define PARTITA_RUNTIME_TEXT_EVALSUMS_H

namespace partita::sums {

/// A scalar output NAME of the model is the mean of "metric:NAME", or else the
/// sum of that divided by the sum of "divisor:NAME".
inline constexpr const char *kMetric = "metric:", *kDivisor = "divisor:";

/// These count the positions of a segmentation, with a column for each class.
inline constexpr const char *kPredicted = "classes:predicted",
                            *kActual = "classes:actual",
                            *kOverlap = "classes:overlap";
/// Counts the labels that are no whole numbers. If there are any, the task is a
/// regression that only has the shapes of a segmentation.
inline constexpr const char *kFractions = "classes:fractions";

} // namespace partita::sums

#endif // PARTITA_RUNTIME_TEXT_EVALSUMS_H
