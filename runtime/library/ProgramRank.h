//===- ProgramRank.h - One rank of a training program -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_LIBRARY_PROGRAMRANK_H
#define PARTITA_RUNTIME_LIBRARY_PROGRAMRANK_H

#include "base/PackedWeights.h"
#include "library/LibraryRank.h"
#include "library/WrittenBatch.h"
#include "step/GradientGuard.h"
#include "step/Snapshot.h"
#include "step/WeightAverage.h"

namespace partita::library {

/// Its streams are idle between calls.
class ProgramRank final : public LibraryRank {
public:
  using LibraryRank::LibraryRank;

  WrittenBatch &batch() { return *written; }
  void write(const ListedTensor &variable, const ArrayView &array);

  /// These three throw `BadCall`, and do not communicate.
  void set(const std::string &name, double value);
  double get(const std::string &name) const;
  void requireReadable(const ListedTensor &tensor) const;

  /// All ranks call these together. The first two throw `BadValues` together.
  void step(float *loss);
  void predict();
  /// Fills `whole`, which the ranks of one handle share.
  void read(const ListedTensor &tensor, std::span<std::byte> whole);

private:
  void load(const WeightSource &source) override;
  void start(const PartitaOptions &options) override;

  /// Makes the 16-bit copies of the parameters, if they are out of date.
  void refresh();
  void readFigures();
  void readPrediction(const Tensor &tensor, std::byte *whole);
  std::string findFault();
  /// Returns the elements of a prediction that count, in a batch that begins
  /// with the sample `first`.
  Range countedOf(const Tensor &prediction, std::int64_t first) const;

  std::optional<WrittenBatch> written;
  std::optional<GradientGuard> guard;
  std::optional<Snapshot> snapshot;
  std::optional<WeightAverage> average;
  /// These last from a prediction until the weights change.
  std::optional<PackedWeights> packed;
  /// The scalar results of the last step, which rank 0 sends to all ranks.
  struct Figures {
    float loss = 0, gradientNorm = 0, lossScale = 0, unscale = 1;
  } figures;
  bool isStale = true, hasStepped = false;
  std::int64_t steps = 0, updates = 0;
  /// For each prediction and batch, this rank's part of the last results.
  std::map<const Tensor *, std::vector<std::vector<std::byte>>> predicted;
};

} // namespace partita::library

#endif // PARTITA_RUNTIME_LIBRARY_PROGRAMRANK_H
