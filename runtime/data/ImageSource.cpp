//===- ImageSource.cpp - The samples of one input, from pictures ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/ImageSource.h"

#include "base/HostShare.h"
#include "data/ImageTransform.h"
#include "data/InputReader.h"

#include <algorithm>
#include <array>
#include <future>
#include <thread>

using namespace partita;

namespace {

class ImageSource final : public SampleSource {
public:
  ImageSource(const DataRequest &request, const Input &input,
              const DataSet &data, Augmentation given, std::int64_t count,
              PathOfSample pathOf)
      : count(count), pathOf(std::move(pathOf)), augmentation(std::move(given)),
        leader(leaderOf(request.program, input, data)),
        threads(request.options.threads), type(input.tensor.type),
        dims(sampleDims(input.tensor.dims)),
        isPlanar(dims[0] == 1 || dims[0] == 3), levels(dims[isPlanar ? 0 : 2]) {
    const PixelFormat &pixels = augmentation.options.pixels;
    const Tensor &tensor = input.tensor;
    if (threads == 0)
      threads = std::clamp(usableCores() / 4, 1, 8);
    if (!pixels.mean.empty() &&
        (type == DType::u8 ||
         std::max(pixels.mean.size(), pixels.deviation.size()) > levels.size()))
      throw Error("--normalize needs a floating-point input with a channel for "
                  "each value; '" +
                  tensor.name + "' is " + describeSamples(tensor));
    for (std::size_t c = 0; c < levels.size(); ++c)
      for (int level = 0; level < 256; ++level) {
        float &value = levels[c][level];
        value = type == DType::u8 ? float(level) : float(level) / 255;
        value = (value - pixels.meanOf(c)) / pixels.deviationOf(c);
      }
  }

  std::int64_t samples() const override { return count; }

  void read(const std::vector<std::int64_t> &ids, const Tile &tile,
            std::byte *out) const override {
    Tile shard = sampleTile(tile);
    std::size_t bytes = shard.elements() * sizeOf(type);
    auto work = [&](std::size_t first) {
      std::vector<float> sample(elementsOf(dims));
      for (std::size_t i = first; i < ids.size(); i += threads) {
        make(ids[i], sample);
        readTile(viewOf(sample), dims, shard, type, out + i * bytes);
      }
    };
    std::vector<std::future<void>> others;
    for (std::size_t first = 1; first < std::min(threads, ids.size()); ++first)
      others.push_back(std::async(std::launch::async, work, first));
    work(0);
    for (std::future<void> &other : others)
      other.get();
  }

  std::string fileOf(std::int64_t sample) const override {
    return pathOf(sample);
  }

  Dims extentsOf(std::int64_t sample) const override {
    return readImageSize(pathOf(sample));
  }

private:
  void make(std::int64_t id, std::vector<float> &sample) const {
    std::string path = pathOf(id % count);
    Image image = readImage(path, levels.size());
    if (image.isDeep() && type == DType::u8)
      throw Error("'" + path +
                  "' has 16 bits, and the model takes uint8; save it with 8 "
                  "bits, or export the model with a floating-point input");
    if (leader)
      checkExtents(leader->get(), id, {image.height, image.width},
                   "'" + path + "'");
    image = transformImage(image, {dims[isPlanar], dims[isPlanar + 1]},
                           augmentation, id);
    std::int64_t pixels = image.height * image.width;
    const PixelFormat &format = augmentation.options.pixels;
    const bool isDeep = image.isDeep();
    for (std::int64_t c = 0; c < image.channels; ++c)
      for (std::int64_t i = 0; i < pixels; ++i) {
        std::int64_t interleaved = i * image.channels + c;
        sample[isPlanar ? c * pixels + i : interleaved] =
            isDeep ? (float(image.deepPixels[interleaved]) / UINT16_MAX -
                      format.meanOf(c)) /
                         format.deviationOf(c)
                   : levels[c][image.pixels[interleaved]];
      }
  }

  std::int64_t count;
  PathOfSample pathOf;
  Augmentation augmentation;
  const std::unique_ptr<SampleSource> *leader;
  std::size_t threads;
  DType type;
  Dims dims;
  /// Whether channels come first.
  bool isPlanar;
  /// What each byte becomes, per channel.
  std::vector<std::array<float, 256>> levels;
};

} // namespace

std::unique_ptr<SampleSource>
partita::makeImageSource(const DataRequest &request, const Input &input,
                         const DataSet &data, Augmentation augmentation,
                         std::int64_t count, PathOfSample pathOf) {
  return std::make_unique<ImageSource>(
      request, input, data, std::move(augmentation), count, std::move(pathOf));
}
