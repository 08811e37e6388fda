//===- Samples.h - Where samples come from ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A source gives the samples of one model input or label: from arrays, from
// images, from a Dataset in Python, or made up.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DATA_SAMPLES_H
#define PARTITA_DATA_SAMPLES_H

#include "data/BatchOrder.h"
#include "data/PixelFormat.h"
#include "io/ArrayView.h"

#include <map>
#include <memory>

namespace partita {

/// The samples of one input. Reading is safe from several threads.
class SampleSource {
public:
  virtual ~SampleSource();

  /// How many there are.
  virtual std::int64_t samples() const = 0;

  /// Copies the part `tile` of the samples `ids`, one after the other, to
  /// `out`; the tile's first dimension is not looked at. Throws `Error` for a
  /// value that the model cannot take. An id is epoch * samples() + sample.
  virtual void read(const std::vector<std::int64_t> &ids, const Tile &tile,
                    std::byte *out) const = 0;

  /// Returns the file of a sample if each has its own, which identifies it
  /// whatever the augmentation; else "".
  virtual std::string fileOf(std::int64_t /*sample*/) const { return ""; }

  /// Returns the spatial sizes that a sample has before it is cropped, if
  /// known.
  virtual Dims extentsOf(std::int64_t /*sample*/) const { return {}; }
};

/// The samples of an array that one file holds.
struct ArrayShard {
  /// For messages: "FILE" or "FILE:MEMBER".
  std::string name;
  ArrayView view;
  /// Keeps the view valid.
  std::shared_ptr<void> file;
  /// A raw file, whose view is its bytes.
  bool isRaw = false;
};
using ArrayShards = std::vector<ArrayShard>;

/// Maps a file as an array of bytes. Throws `Error` if it cannot be read.
ArrayShard openRawFile(const std::string &path);

struct DataOptions;
class PythonDataset;

/// All inputs of a program from one place.
struct DataSet {
  /// One per input; null where the input was not asked for.
  std::vector<std::unique_ptr<SampleSource>> sources;
  std::int64_t samples = 0;
  /// These say what the samples are made from, so that hosts can compare their
  /// copies: the stored arrays, and the sources with a file for each sample.
  std::vector<ArrayShards> arrays;
  std::vector<const SampleSource *> fileSources;
  /// Whether reading samples may wait for a disk.
  bool isOnDisk = false;
  /// The sources give pixels in this format; see Pixels.h.
  PixelFormat pixels;
  /// True if the bytes of pictures are divided by 255 as they are read.
  bool scalesPixels = false;
  /// True if a sample's labels may differ between epochs, as with random crops.
  bool labelsVary = false;
  /// This is set if workers make the samples, which are then ordered ahead.
  std::shared_ptr<PythonDataset> dataset;
  /// A DataLoader's samples are the rows of its batches, which have this size.
  std::int64_t batchRows = 0;
  /// Its last batch lacks so many of them, which `samples` counts all the same.
  std::int64_t missingRows = 0;
  /// True if `samples` only stands for the unknown length of a stream.
  bool isEndless = false;
  /// Under --loss dpo, this has the reference model's log-ratios of each row.
  /// The run fills it before its first step.
  std::shared_ptr<std::vector<float>> reference;
  /// What messages call it: the folder, or "synthetic data".
  std::string name;
  /// What the user should know about how the data is read.
  std::vector<std::string> notes;
  /// What a model that is trained on it must keep; see io/TrainingNotes.h.
  std::map<std::string, std::string> description;

  /// The sources are those of this entry's inputs.
  std::size_t entry = 0;
  /// If this is set, it chooses an entry for each batch. Otherwise the samples
  /// have one shape, and `sizes` chooses among its entries.
  std::shared_ptr<BatchOrder> order;
  BatchSizes sizes;
  /// These have the sources of the further entries.
  std::vector<DataSet> others;
  /// The sources refer to these options, where they differ from the run's.
  std::shared_ptr<const DataOptions> options;

  /// Returns this or one of `others`, or null if no batch is for that entry.
  const DataSet *partFor(std::size_t wanted) const;
  std::int64_t allSamples() const { return order ? order->samples : samples; }
};

/// A shape or a shard without its first dimension, which counts samples.
Dims sampleDims(const Dims &dims);
Tile sampleTile(const Tile &tile);

/// The name of the array that an input is read from, unless --array gives one.
std::string arrayNameOf(const Program &program, const Input &input);

/// "[samples, 28, 28] of f32"
std::string describeSamples(const Tensor &tensor);

/// Samples made of random numbers, functions of seed, sample and element.
/// Where a sample has one label, its other inputs depend on the label, so that
/// there is something to learn.
DataSet makeSynthetic(const Program &program, std::uint64_t seed);

} // namespace partita

#endif // PARTITA_DATA_SAMPLES_H
