//===- Losses.h - What the name of a loss tells -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_PARTITA_LOSSES_H
#define PARTITA_DIALECTS_PARTITA_LOSSES_H

#include "llvm/ADT/StringRef.h"

namespace partita {

/// The name of a loss that is a weighted sum of terms.
inline constexpr llvm::StringLiteral kSumOfTerms = "terms";

/// True if a loss divides by the number of its terms, and not by a count that
/// the step computes.
inline bool isMeanOfAllTerms(llvm::StringRef loss) {
  return !loss.starts_with("output:") && loss != "dpo" && loss != kSumOfTerms;
}

/// False if each cross-entropy of the step is a part of the model itself.
inline bool isCrossEntropy(llvm::StringRef loss) {
  return loss == "cross_entropy" || loss == "causal_lm";
}

} // namespace partita

#endif // PARTITA_DIALECTS_PARTITA_LOSSES_H
