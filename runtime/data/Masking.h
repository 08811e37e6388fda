//===- Masking.h - Masked language modelling --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Tokens are masked when they are read, by random numbers that depend only on
// the seed, the epoch and the sample. As in BERT's own code, a sample has the
// same number of masks in every epoch, so its labels can be counted in advance.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_MASKING_H
#define PARTITA_RUNTIME_DATA_MASKING_H

#include "data/DataRequest.h"

namespace partita {

/// What a masking.json says, and the inputs that it applies to.
struct Masking {
  std::string path;
  const Input *tokens = nullptr, *labels = nullptr;
  double probability = 0;
  std::int64_t maskToken = 0;
  /// Random replacements are drawn below this number.
  std::int64_t vocabulary = 0;
  /// These tokens are never chosen. They are in ascending order.
  std::vector<std::int64_t> specialTokens;
};

/// Reads the masking.json beside `tokenFile` or in the data's directory, if
/// there is one. Throws `Error` if it is malformed or does not suit the
/// program.
std::optional<Masking> findMasking(const DataRequest &request,
                                   const Input &tokens,
                                   const std::string &tokenFile);

/// Replaces the tokens of `data` by masked ones and adds their labels.
void applyMasking(const DataRequest &request, const Masking &masking,
                  DataSet &data);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_MASKING_H
