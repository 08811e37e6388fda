//===- WrittenBatch.h - The samples that the caller has written -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_LIBRARY_WRITTENBATCH_H
#define PARTITA_RUNTIME_LIBRARY_WRITTENBATCH_H

#include "io/ArrayView.h"
#include "step/StepRunner.h"

namespace partita::library {

/// Returns the places in the global batch that a rank reads in a step or a
/// prediction, in ascending order.
Dims samplesOfRank(const Program &program, int rank);

/// Keeps a rank's samples of a step in host memory, and feeds the inputs.
class WrittenBatch final : public StepRunner {
public:
  WrittenBatch(const Program &program, Rank &rank);

  /// Returns this rank's rows of an array that has all samples, or only those
  /// of `samples`. Throws `Error` for a value that the model does not take.
  std::vector<std::byte> select(const Input &input,
                                const ArrayView &array) const;
  void store(const Input &input, std::vector<std::byte> selected);

  /// Throws `Error` if something is missing that a step or a prediction reads.
  void prepare(bool trains);
  /// Returns the weight of the labels that this rank counts for all.
  double weighLabels() const;
  /// Fills the variables that hold an input's samples of the whole step.
  void loadWholeBatches();
  /// Fills the inputs for a prediction of the samples from `first` on.
  void loadForPrediction(std::int64_t first);

  const Dims samples;

private:
  const StepBatches &batches() const override { return stepBatches; }
  void load(std::int64_t batch) override;

  std::size_t indexOf(const Input &input) const {
    return &input - program.inputs.data();
  }
  const Input *named(const std::string &name) const;
  bool reads(const Input &input) const;
  Tile tileInBatch(const Input &input, std::int64_t batch) const;
  /// Returns a tile whose rows count from the sample `first`.
  std::vector<std::byte> copyOf(const Input &input, const Tile &tile,
                                std::int64_t first) const;
  void upload(const Tensor &tensor, const std::vector<std::byte> &tile);
  void makeLabels(const Input &input);

  const Program &program;
  const StepBatches stepBatches;
  /// For each input, the whole samples of `samples`, if this rank reads it.
  std::vector<std::optional<std::vector<std::byte>>> rows;
  /// The same for the labels that may be ignored, as kernels take them.
  std::vector<std::int64_t> labels;
};

} // namespace partita::library

#endif // PARTITA_RUNTIME_LIBRARY_WRITTENBATCH_H
