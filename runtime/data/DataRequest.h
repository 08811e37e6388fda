//===- DataRequest.h - A data set to be opened ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_DATAREQUEST_H
#define PARTITA_RUNTIME_DATA_DATAREQUEST_H

#include "data/DataOptions.h"
#include "data/FileNames.h"
#include "data/Labels.h"
#include "data/Preferences.h"

namespace partita {

struct DataRequest {
  const Program &program;
  const DataOptions &options;
  std::uint64_t seed;
  bool trains, withLabels, predicts;

  bool isHeldOut() const { return !trains && !options.evalPath.empty(); }
  const std::string &path() const {
    return isHeldOut() ? options.evalPath : options.path;
  }

  /// Returns the image options, without the random ones unless this trains.
  ImageOptions images() const {
    ImageOptions own = options.images;
    if (!trains) {
      own.flip = false;
      if (own.crop)
        own.crop = ImageOptions::Crop::center;
    }
    return own;
  }

  /// Returns an option that changes the samples of pictures alone, or null.
  const char *pictureOption() const {
    const ImageOptions own = images();
    if (!own.resize.empty())
      return "--resize";
    if (own.interpolation)
      return "--interpolation";
    return own.crop == ImageOptions::Crop::randomResized
               ? "--crop random-resized"
               : nullptr;
  }
  void checkPadding() const {
    if (options.images.pad > 0 &&
        options.images.crop != ImageOptions::Crop::random)
      throw Error("--pad needs --crop random");
  }

  /// Notes in `options.places` that pictures are taken from a folder, which
  /// `isTree` if also from those below it.
  void notePictures(const std::string &folder, bool isTree) const {
    if (!options.places)
      return;
    auto &suffixes =
        (isTree ? options.places->trees : options.places->folders)[folder];
    suffixes.insert(kImageSuffixes.begin(), kImageSuffixes.end());
  }
  /// Notes there that each .npy file of a folder is a sample.
  void noteArrays(const std::string &folder) const {
    if (options.places)
      options.places->folders[folder].insert(".npy");
  }
  void noteFile(const std::string &path) const {
    if (options.places)
      options.places->files.insert(path);
  }

  /// Whether an input is read if the data has it, and whether it must.
  bool wants(const Input &input) const {
    return (withLabels || !input.isLabel) &&
           &input != referenceInputOf(program);
  }
  bool needs(const Input &input) const {
    return wants(input) && !isNextTokens(program, input) &&
           (predicts || !input.onlyPredicts);
  }
};

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_DATAREQUEST_H
