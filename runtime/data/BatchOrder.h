//===- BatchOrder.h - Batches of several shapes -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_BATCHORDER_H
#define PARTITA_RUNTIME_DATA_BATCHORDER_H

#include "base/Cause.h"

#include <cstdint>
#include <string>
#include <vector>

namespace partita {

/// Says what a batch needs to be run.
struct BatchShape {
  std::size_t entry = 0;
  /// These are its samples. If the entry takes more, it is filled up.
  std::int64_t rows = 0;
  /// If this is set, the batch could not be made, and reading it fails so.
  std::string error = {};
  Cause cause = Cause::other;
};

/// Says what becomes of the samples at the end of an epoch that fill no batch.
enum class RestRule {
  kept,
  dropped,
  /// They are kept only if the user has given an entry of their number; see
  /// RunState::hasWholeBatches.
  keptIfCompiled
};

/// Lists the entries that take the samples of one shape.
struct BatchSizes {
  struct Size {
    std::size_t entry = 0;
    std::int64_t rows = 0;
    /// True if the entry has kRestEntrySetting.
    bool isRest = false;
  };
  /// The first takes whole batches, and the others may take the rest.
  std::vector<Size> all;

  std::int64_t batch() const { return all.front().rows; }
  /// Returns the batch that takes the first of `left` samples. The first entry
  /// takes a short batch unless another has its size.
  BatchShape shapeFor(std::int64_t left) const;
  std::int64_t countBatches(std::int64_t samples, RestRule rule) const;
};

/// Forms the batches of data that several entries share. All ranks get the same
/// answers without a message, and any thread may ask.
///
/// A place in an epoch counts samples, as if all batches had the usual size. So
/// the place that a checkpoint keeps does not depend on the entries.
class BatchOrder {
public:
  virtual ~BatchOrder() = default;

  virtual BatchShape shapeAt(std::int64_t epoch, std::int64_t place) = 0;
  /// Returns the id under which the sources of the batch's entry have a row.
  virtual std::int64_t sampleAt(std::int64_t epoch, std::int64_t place,
                                std::int64_t row) const = 0;
  /// Divides an epoch anew, before any batch is asked for. The rest is kept
  /// until then, and a DataLoader decides for itself.
  virtual void follow(RestRule) {}
  /// Returns the number of batches from a place to the end of its epoch.
  std::int64_t batchesFrom(std::int64_t place) const {
    return place < places ? (places - place - 1) / stride + 1 : 0;
  }

  /// An epoch has so many places, and a batch moves on by `stride`.
  std::int64_t places = 0, stride = 1;
  /// An evaluation has so many samples, and each epoch leaves out `leftOut`.
  std::int64_t samples = 0, leftOut = 0;
};

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_BATCHORDER_H
