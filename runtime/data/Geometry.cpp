//===- Geometry.cpp - Where a sample is cut out of an image or volume -----===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The rules are those of torchvision's transforms.
//
//===----------------------------------------------------------------------===//

#include "data/Geometry.h"

#include "data/Purposes.h"
#include "io/ArrayView.h"
#include "partita/philox.h"

#include <algorithm>
#include <cmath>

using namespace partita;

namespace {

/// The random numbers of one sample in one epoch.
struct Draws {
  std::uint64_t seed;
  std::int64_t id;
  std::uint64_t count = 0;

  double uniform(double low, double high) {
    return low +
           (high - low) *
               uniformOf(
                   philox(seed, kPurposeOfAugmentation, count++, id).word[0]);
  }
  /// From `a` to `b`, both included.
  std::int64_t between(std::int64_t a, std::int64_t b) {
    return std::min(a, b) +
           std::int64_t(uniform(0, double(std::abs(b - a) + 1)));
  }
};

void chooseSize(AxisGeometry &y, AxisGeometry &x, const Dims &resize) {
  if (!resize.empty()) {
    y.resized = resize.front();
    x.resized = resize.back();
  }
  if (resize.size() == 2)
    return;
  // One side grows to keep the aspect ratio.
  if (y.resized * x.length >= x.resized * y.length)
    x.resized = y.resized * x.length / y.length;
  else
    y.resized = x.resized * y.length / x.length;
}

void chooseOffset(AxisGeometry &axis, const ImageOptions &options,
                  Draws &draws) {
  std::int64_t spare = axis.resized - axis.size;
  if (options.crop == ImageOptions::Crop::random)
    axis.offset = draws.between(-options.pad, spare + options.pad);
  else // Halves round to even, as in Python.
    axis.offset = spare < 0 ? spare / 2 : std::llrint(double(spare) / 2);
}

/// The crop of Szegedy et al., "Going deeper with convolutions".
void chooseRegion(AxisGeometry &y, AxisGeometry &x, Draws &draws) {
  constexpr double kLeastArea = 0.08, kWidest = 4.0 / 3;
  constexpr int kAttempts = 10;
  for (int attempt = 0; attempt < kAttempts; ++attempt) {
    double area = double(y.length * x.length) * draws.uniform(kLeastArea, 1);
    double ratio = std::pow(kWidest, draws.uniform(-1, 1));
    std::int64_t height = std::llrint(std::sqrt(area / ratio)),
                 width = std::llrint(std::sqrt(area * ratio));
    if (height < 1 || width < 1 || height > y.length || width > x.length)
      continue;
    y = {height, y.size, draws.between(0, y.length - height)};
    x = {width, x.size, draws.between(0, x.length - width)};
    return;
  }
  AxisGeometry &longer = y.length > x.length ? y : x;
  std::int64_t length = std::min<std::int64_t>(
      longer.length,
      std::llrint(double(std::min(y.length, x.length)) * kWidest));
  longer = {length, longer.size, (longer.length - length) / 2};
}

bool isChannelCount(std::int64_t size) { return size == 1 || size == 3; }

} // namespace

std::int64_t AxisGeometry::nearest(std::int64_t i) const {
  std::int64_t at = offset + (isFlipped ? size - 1 - i : i);
  return at < 0 || at >= resized
             ? -1
             : begin + (2 * at + 1) * length / (2 * resized);
}

std::vector<AxisGeometry> Augmentation::choose(const Dims &extents,
                                               const Dims &size,
                                               std::int64_t id) const {
  Draws draws{seed, id};
  std::vector<AxisGeometry> axes(size.size());
  for (std::size_t d = 0; d < size.size(); ++d)
    axes[d] = {extents[d], size[d], 0, resizes ? size[d] : extents[d]};
  if (options.crop == ImageOptions::Crop::randomResized) {
    chooseRegion(axes[0], axes[1], draws);
  } else {
    if (resizes)
      chooseSize(axes[0], axes[1], options.resize);
    for (AxisGeometry &axis : axes)
      chooseOffset(axis, options, draws);
  }
  if (options.flip && options.flipAxes.empty())
    axes.back().isFlipped = draws.between(0, 1);
  else if (options.flip)
    for (std::int64_t d : options.flipAxes)
      axes[d].isFlipped = draws.between(0, 1);
  return axes;
}

bool partita::takesPictures(const Tensor &tensor) {
  return tensor.dims.size() == 4 &&
         (isChannelCount(tensor.dims[1]) || isChannelCount(tensor.dims[3])) &&
         (isFloating(tensor.type) || tensor.type == DType::u8);
}

const Input *partita::imageInputOf(const Program &program) {
  for (const Input &input : program.inputs)
    if (!isTarget(program, input) && takesPictures(input.tensor))
      return &input;
  return nullptr;
}

const Input *partita::leadingInputOf(const Program &program) {
  const Input *leading = nullptr;
  for (const Input &input : program.inputs)
    if (!isTarget(program, input) && input.limit == 0 &&
        input.tensor.dims.size() > (leading ? leading->tensor.dims.size() : 2))
      leading = &input;
  const Input *image = imageInputOf(program);
  return image ? image : leading;
}

SpatialAxes partita::spatialAxesOf(const Program &program, const Input &input) {
  const Input *leading = leadingInputOf(program);
  if (!leading)
    return {};
  Dims size = sampleDims(leading->tensor.dims),
       own = sampleDims(input.tensor.dims);
  bool hasChannelsLast =
      takesPictures(leading->tensor) && !isChannelCount(size.front());
  size.erase(hasChannelsLast ? size.end() - 1 : size.begin());
  if (own.size() < size.size())
    return {};
  std::size_t last = own.size() - size.size();
  for (std::size_t first : {hasChannelsLast ? 0 : last, last, std::size_t(0)})
    if (std::equal(size.begin(), size.end(),
                   own.begin() + std::ptrdiff_t(first)))
      return {first, size};
  return {};
}

void partita::checkGeometry(const DataRequest &request) {
  const Program &program = request.program;
  ImageOptions images = request.images();
  // Released programs accept a central crop of any data that fits as it is.
  if (!images.flip && images.crop.value_or(ImageOptions::Crop::center) ==
                          ImageOptions::Crop::center)
    return;
  std::string option = images.flip ? "--flip" : "--crop";
  const Input *leading = leadingInputOf(program);
  if (!leading)
    throw Error(option +
                " applies to images, volumes and signals, and the "
                "model takes none: no input has channels and a length");
  Dims size = spatialAxesOf(program, *leading).size;
  for (std::int64_t axis : images.flipAxes)
    if (axis >= std::int64_t(size.size()))
      throw Error("--flip-axes: found " + std::to_string(axis) +
                  ", expected 0 to " + std::to_string(size.size() - 1) +
                  " for the spatial sizes " + toString(size));
  for (const Input &input : program.inputs) {
    Dims own = sampleDims(input.tensor.dims);
    auto sides = std::size_t(
        std::count_if(own.begin(), own.end(), [](auto n) { return n > 1; }));
    if (request.needs(input) && isTarget(program, input) &&
        sides >= std::max<std::size_t>(size.size(), 2) &&
        spatialAxesOf(program, input).size.empty())
      throw Error(option + " cannot treat '" + input.tensor.name + "', " +
                  describeSamples(input.tensor) + ", like '" +
                  leading->tensor.name + "', whose spatial sizes are " +
                  toString(size) +
                  "; augment in a Dataset, with --data FILE.py:NAME");
  }
}

void partita::checkExtents(const SampleSource *leader, std::int64_t id,
                           const Dims &extents, const std::string &name) {
  if (!leader || leader->samples() == 0)
    return;
  std::int64_t sample = id % leader->samples();
  Dims expected = leader->extentsOf(sample);
  if (expected.empty() || expected == extents)
    return;
  std::string file = leader->fileOf(sample);
  throw Error(name + " has the spatial sizes " + toString(extents) +
              ", expected " + toString(expected) + " like " +
              (file.empty() ? "its image" : "'" + file + "'"));
}
