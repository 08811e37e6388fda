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

namespace partita {

/// Says what a batch needs to be run.
struct BatchShape {
  std::size_t entry = 0;
  /// In training, this is the global batch of the entry.
  std::int64_t rows = 0;
  /// If this is set, the batch could not be made, and reading it fails so.
  std::string error = {};
  Cause cause = Cause::other;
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
  /// Returns the number of batches from a place to the end of its epoch.
  virtual std::int64_t batchesFrom(std::int64_t place) const {
    return place < places ? (places - place - 1) / stride + 1 : 0;
  }

  /// An epoch has so many places, and a batch moves on by `stride`.
  std::int64_t places = 0, stride = 1;
  /// An evaluation has so many samples, and each epoch leaves out `leftOut`.
  std::int64_t samples = 0, leftOut = 0;
};

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_BATCHORDER_H
