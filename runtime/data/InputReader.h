//===- InputReader.h - Turns stored arrays into an input's values -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Whatever holds the samples, a file of many or of one, a mask or a worker's
// slot, they are converted, checked, cropped and flipped here.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_INPUTREADER_H
#define PARTITA_RUNTIME_DATA_INPUTREADER_H

#include "data/ArrayFiles.h"
#include "data/Geometry.h"

namespace partita {

/// An array whose first dimension counts samples, and how it is read.
struct StoredSamples : ArrayShard {
  /// The number of its first sample in messages; absent if its name says all.
  std::optional<std::int64_t> firstSample = 0;

  /// InputReader::fit sets the rest. These are the spatial sizes of a sample if
  /// it is cropped or flipped.
  Dims extents = {};
  /// The elements of the input that one stored sample has.
  std::int64_t sampleSize = 0;
  bool isOneHot = false, isScaled = false;
};

/// Whether an input takes floating-point features, rather than targets or an
/// attention mask.
bool takesFeatures(const Program &program, const Input &input);

/// Whether uint8 is taken for pixels and divided by 255.
bool scalesBytes(const Program &program, const Input &input);

/// Returns the source of the leading input of `data`, which may be set later,
/// if `input` has to have its spatial sizes. Otherwise it returns null.
const std::unique_ptr<SampleSource> *
leaderOf(const Program &program, const Input &input, const DataSet &data);

/// All functions throw `Error` for what the input cannot take.
class InputReader {
public:
  /// With `isFlat`, arrays are sequences of tokens that samples are cut from.
  InputReader(const DataRequest &request, const Input &input,
              const DataSet &data, Augmentation augmentation = {},
              bool isFlat = false);

  /// Looks at some of an input's `count` arrays, before any is fitted. Bytes
  /// that are only 0 and 1 are a mask, whatever their shape, and are not
  /// scaled.
  void detectMask(std::int64_t count,
                  const std::function<ArrayShard(std::int64_t)> &arrayAt);

  /// Returns true if `fit` accepts the shape of an array.
  bool fits(const ArrayView &array) const;
  /// Returns what the user should know about how the array is read.
  NameList fit(StoredSamples &stored) const;
  /// Refuses two arrays of one input of which only one is scaled.
  static void checkAlike(const StoredSamples &a, const StoredSamples &b);

  /// Whether `readRun` gives a sample as it is.
  bool readsRuns() const { return axes.size.empty(); }
  /// Reads consecutive elements.
  void readRun(const StoredSamples &stored, std::int64_t first,
               std::int64_t count, std::byte *out) const;
  /// Reads a part of the stored sample `index`, with the crop and flips of
  /// `id`.
  void readSample(const StoredSamples &stored, std::int64_t index,
                  std::int64_t id, const Tile &part, std::byte *out) const;

  const Input input;
  /// The shape of one sample of the input.
  const Dims dims;

private:
  bool holdsClasses() const { return input.isLabel || input.ignoreIndex; }

  bool adopt(StoredSamples &stored, const ArrayView &view,
             const Dims &sample) const;
  std::optional<std::string> fitShape(StoredSamples &stored) const;
  std::string hintFor(const ArrayView &found) const;
  void readRow(const StoredSamples &stored, std::int64_t first,
               const Dims &columns, std::byte *out) const;
  void readValues(const StoredSamples &stored, std::int64_t first,
                  std::int64_t count, std::byte *out) const;
  void readOneHot(const StoredSamples &stored, std::int64_t first,
                  std::int64_t count, std::byte *out) const;
  std::int64_t firstInvalid(const std::byte *values, std::int64_t count) const;
  std::string validValues() const;
  std::string nameOfSample(const StoredSamples &stored,
                           std::int64_t index) const;
  [[noreturn]] void refuse(const StoredSamples &stored, std::int64_t element,
                           const std::string &what) const;

  const DType type;
  const Augmentation augmentation;
  const SpatialAxes spatial;
  /// These are the spatial axes if anything is done to them.
  const SpatialAxes axes;
  const std::unique_ptr<SampleSource> *const leader;
  const bool isFlat, holdsTargets, scalesAllBytes;
  bool takesPixels;
  const bool checksFinite;
  /// Padding has this one element: an ignored label, or else 0.
  std::vector<std::byte> padding;
};

/// Reads the first `count` samples, for the errors that this throws.
void checkSamples(const SampleSource &source, const Tensor &tensor,
                  std::int64_t count);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_INPUTREADER_H
