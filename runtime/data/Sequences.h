//===- Sequences.h - Rows of tokens as numbers ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_SEQUENCES_H
#define PARTITA_RUNTIME_DATA_SEQUENCES_H

#include "data/Samples.h"

namespace partita {

/// Reads a source of [samples, sequence], whatever its element type.
struct Sequences {
  const SampleSource *source = nullptr;
  DType type = DType::i64;

  /// Returns `count` elements of one sample from `begin` on, or none if there
  /// is no source.
  std::vector<double> read(std::int64_t id, std::int64_t begin,
                           std::int64_t count) const;
};

/// Returns the input of that name, which has no source if the model or the
/// data lacks it.
Sequences sequencesOf(const Program &program, const DataSet &data,
                      const std::string &name);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_SEQUENCES_H
