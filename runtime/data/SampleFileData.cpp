//===- SampleFileData.cpp - A data set with a file for each sample --------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A file is mapped only while it is read, so there may be any number of them.
//
//===----------------------------------------------------------------------===//

#include "data/SampleFileData.h"

#include "data/ImageSource.h"
#include "data/InputReader.h"
#include "decode/ImageFile.h"
#include "io/NpyFile.h"

#include <algorithm>

using namespace partita;

namespace {

/// Returns the array as the only sample of one with a dimension more.
ArrayView asOneSample(ArrayView array) {
  array.dims.insert(array.dims.begin(), 1);
  if (!array.strides.empty())
    array.strides.insert(array.strides.begin(), 0);
  return array;
}

/// Reads .npy files, or the PNG files of masks.
class SampleFileSource final : public SampleSource {
public:
  SampleFileSource(const DataRequest &request, SampleFolder given,
                   const Augmentation &augmentation, DataSet &data)
      : folder(std::move(given)),
        reader(request, *folder.input, data, augmentation), first(open(0)) {
    reader.detectMask(std::int64_t(folder.files.size()),
                      [&](std::int64_t i) -> ArrayShard { return open(i); });
    for (const std::string &remark : reader.fit(first))
      data.notes.push_back("'" + first.name + "' " + remark);
    data.scalesPixels |= first.isScaled;
    if (folder.holdsPictures)
      data.notes.push_back("'" + folder.path +
                           "' holds masks, whose grey levels or palette "
                           "indices are the labels" +
                           (mayBeBlackAndWhite()
                                ? "; in one of only 0 and 255, white is 1"
                                : ""));
  }

  std::int64_t samples() const override {
    return std::int64_t(folder.files.size());
  }
  std::string fileOf(std::int64_t sample) const override {
    return folder.pathOf(sample);
  }
  Dims extentsOf(std::int64_t sample) const override {
    return fitted(sample).extents;
  }
  std::int64_t bytesOfFirst() const { return std::int64_t(first.view.bytes); }

  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override {
    Tile part = sampleTile(tile);
    for (std::int64_t id : ids) {
      reader.readSample(fitted(id % samples()), /*index=*/0, id, part, out);
      out += part.elements() * sizeOf(reader.input.tensor.type);
    }
  }

private:
  static constexpr std::uint16_t kWhite = 255;

  /// True if 255 can be neither a class nor the label that is ignored.
  bool mayBeBlackAndWhite() const {
    return reader.input.limit <= 2 && reader.input.ignoreIndex != kWhite;
  }

  StoredSamples open(std::int64_t sample) const {
    std::string path = folder.pathOf(sample);
    if (!folder.holdsPictures) {
      auto file = std::make_shared<NpyFile>(path);
      return {{path, asOneSample(file->view()), file}, std::nullopt};
    }
    auto mask = std::make_shared<Mask>(readMask(path));
    std::vector<std::uint16_t> &values = mask->values;
    if (mayBeBlackAndWhite() &&
        std::all_of(values.begin(), values.end(),
                    [](auto value) { return value == 0 || value == kWhite; }))
      std::replace(values.begin(), values.end(), kWhite, std::uint16_t(1));
    ArrayView view{DType::u16,
                   {1, mask->height, mask->width},
                   reinterpret_cast<const std::byte *>(values.data()),
                   values.size() * sizeof(values[0])};
    return {{path, view, mask}, std::nullopt};
  }

  StoredSamples fitted(std::int64_t sample) const {
    StoredSamples stored = open(sample);
    reader.fit(stored);
    InputReader::checkAlike(first, stored);
    return stored;
  }

  const SampleFolder folder;
  InputReader reader;
  StoredSamples first;
};

/// Whether the pictures of an input are numbers, which no filter may blend.
bool takesMasks(const Program &program, const Input &input) {
  if (!takesPictures(input.tensor) || isBinaryTarget(input))
    return true;
  // A built-in loss of floats is a regression, and a model's own may be Dice.
  const Dims &dims = input.tensor.dims;
  return isTarget(program, input) && !input.isLabel && dims[1] != 3 &&
         dims[3] != 3;
}

} // namespace

FileShapes
partita::shapesOfFirstFiles(const DataRequest &request, const DataSet &data,
                            const std::vector<SampleFolder> &folders) {
  // Any spatial sizes count, so that a missing --crop is reported as such.
  Augmentation cropping{request.images()};
  cropping.options.crop = ImageOptions::Crop::center;
  FileShapes shapes{!folders.empty(), true};
  for (const SampleFolder &folder : folders) {
    if (folder.holdsPictures)
      return {true, false};
    NpyFile file(folder.pathOf(0));
    shapes.areSamples &= InputReader(request, *folder.input, data, cropping)
                             .fits(asOneSample(file.view()));
    shapes.areShards &=
        InputReader(request, *folder.input, data, {request.images()})
            .fits(file.view());
  }
  return shapes;
}

void partita::openSampleFiles(const DataRequest &request,
                              std::vector<SampleFolder> folders,
                              DataSet &data) {
  const Program &program = request.program;
  for (const SampleFolder &folder : folders)
    if (folder.holdsPictures)
      refuseOtherPictures(folder.path, FolderListing(folder.path).files);
  pairSampleFiles(folders);
  data.samples = std::int64_t(folders[0].files.size());
  Augmentation augmentation{request.images(), request.seed};
  if (ImageOptions &options = augmentation.options; folders[0].holdsPictures) {
    options = withModelDefaults(program, options, data.notes);
    // Patches of large images keep their resolution.
    augmentation.resizes =
        takesPictures(folders[0].input->tensor) &&
        (!options.resize.empty() || !request.options.images.crop ||
         request.options.images.crop == ImageOptions::Crop::randomResized);
  }
  for (SampleFolder &folder : folders) {
    const Input &input = *folder.input;
    std::unique_ptr<SampleSource> &source =
        data.sources[&input - program.inputs.data()];
    std::int64_t bytes = 0;
    if (folder.holdsPictures && !takesMasks(program, input)) {
      Augmentation own = augmentation;
      if (isTarget(program, input)) {
        own.options.pixels = {};
      } else {
        data.pixels = {own.options.pixels.mean, own.options.pixels.deviation};
        data.scalesPixels |= isFloating(input.tensor.type);
      }
      bytes = 3 * elementsOf(readImageSize(folder.pathOf(0)));
      source =
          makeImageSource(request, input, data, own, data.samples,
                          [folder = std::move(folder)](std::int64_t sample) {
                            return folder.pathOf(sample);
                          });
    } else {
      auto files = std::make_unique<SampleFileSource>(
          request, std::move(folder), augmentation, data);
      bytes = files->bytesOfFirst();
      source = std::move(files);
    }
    data.fileSources.push_back(source.get());
    // Opening a file costs about as much as reading this many bytes.
    constexpr std::int64_t kBytesOfOpening = 16 << 10;
    checkSamples(*source, input.tensor,
                 request.options.checkedBytes / (bytes + kBytesOfOpening));
  }
  if (request.withLabels)
    prepareLabels(program, data);
}
