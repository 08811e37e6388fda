//===- DataOptions.h - The data options of a program ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_DATAOPTIONS_H
#define PARTITA_RUNTIME_DATA_DATAOPTIONS_H

#include "data/PixelFormat.h"
#include "partita/program.h"

#include <set>

#include <map>

namespace partita {

class CommandLine;

/// How an image becomes a sample. The steps apply in this order. Crops,
/// flips and the format of pixels also apply to arrays.
struct ImageOptions {
  enum class Crop { center, random, randomResized };
  enum class Interpolation { bilinear, bicubic };

  /// The shorter side, or height and width. Empty: just covers the input.
  Dims resize;
  /// Absent: bilinear.
  std::optional<Interpolation> interpolation;
  /// Evaluation takes the centre in place of these.
  std::int64_t pad = 0;
  std::optional<Crop> crop;
  bool flip = false;
  /// The spatial dimensions that are flipped, from 0. Empty: the last.
  Dims flipAxes;
  PixelFormat pixels;
};

/// The two parts of FILE.py:NAME, which names a Dataset in Python.
struct DatasetName {
  std::string file, name;

  /// Returns nothing for the path of a file or a directory.
  static std::optional<DatasetName> parse(const std::string &path);
};

/// Where the readers have found the files of a data set.
struct DataPlaces {
  /// These have the suffixes that are taken in each folder. Those of `trees`
  /// are also taken in all folders below.
  std::map<std::string, std::set<std::string>> folders, trees;
  std::set<std::string> files;
};

struct DataOptions {
  /// --data and --eval-data: a directory, a file, a DatasetName or empty.
  std::string path, evalPath;
  /// This share of --data is evaluated, and not trained on.
  double validationSplit = 0;
  bool synthetic = false;
  bool shuffle = true;
  /// The array of each input that is not named after it.
  std::map<std::string, std::string> arrayNames;
  /// Of raw token files. Absent: follows from the size of the vocabulary.
  std::optional<DType> tokenType;

  /// How much of each input is checked when the data is opened.
  static constexpr std::int64_t kQuickCheck = 64 << 20;
  std::int64_t checkedBytes = kQuickCheck;
  bool allowsNonFinite = false;

  /// Number class directories by their order, whatever their names mean.
  bool sortsClasses = false;
  /// The kClassesNote of the weights that the run starts or resumes from.
  std::string trainedClasses;
  /// True if the run resumes one that has divided uint8 by 255 for all
  /// features, whether or not they are pictures.
  bool scalesAllBytes = false;
  /// True if it resumes one that has trained on the copies that fill up the
  /// short batch of a DataLoader.
  bool countsCopies = false;

  ImageOptions images;
  /// Threads of each rank that decode images; 0: by the number of cores.
  int threads = 0;
  /// Processes of each host that run a Dataset; absent: by the number of cores.
  std::optional<int> workers;

  /// If set, the readers add to this.
  DataPlaces *places = nullptr;

  /// Returns those of the two paths that name a Dataset, each once.
  std::vector<std::string> datasets() const;
};

/// Reads a value of --normalize. Returns false if `text` is none.
bool parseNormalization(const std::string &text, PixelFormat &pixels);

/// Adds the options, under headings of their own.
void addDataOptions(CommandLine &line, DataOptions &options);

/// Returns `given` with the model's own preprocessing in place of the options
/// that the user left out, and adds a note that names these.
ImageOptions withModelDefaults(const Program &program, ImageOptions given,
                               std::vector<std::string> &notes);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_DATAOPTIONS_H
