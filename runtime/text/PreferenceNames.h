//===- PreferenceNames.h - What --loss dpo adds to a model ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The compiler gives these names, and the runtime looks for them.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TEXT_PREFERENCENAMES_H
#define PARTITA_RUNTIME_TEXT_PREFERENCENAMES_H

namespace partita::dpo {

/// This input has 2k + 1 at the tokens of a row's k-th chosen sample, 2k + 2 at
/// those of the rejected one, and 0 at padding.
inline constexpr const char *kPairs = "pairs";

/// This result of @eval has a number for each pair of a row: the
/// log-probability of the chosen answer less that of the rejected one.
inline constexpr const char *kLogRatios = "pairs:log_ratios";

/// This input has the same numbers for the reference model.
inline constexpr const char *kReference = "reference_log_ratios";

} // namespace partita::dpo

#endif // PARTITA_RUNTIME_TEXT_PREFERENCENAMES_H
