//===- ImageTransform.cpp - Resize, crop and flip -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// All steps fold into one filter per axis, so only pixels that the result needs
// are computed.
//
//===----------------------------------------------------------------------===//

#include "data/ImageTransform.h"

#include "data/Purposes.h"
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

/// Along one axis, `length` pixels from `begin` on are scaled to `resized`. The
/// result is `size` of these from `offset` on, and black outside them.
struct ImageAxis {
  std::int64_t length, size;
  std::int64_t begin = 0, resized = size, offset = 0;
};

void chooseSize(ImageAxis &y, ImageAxis &x, const Dims &resize) {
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

void chooseOffset(ImageAxis &axis, const ImageOptions &options, Draws &draws) {
  std::int64_t spare = axis.resized - axis.size;
  if (options.crop == ImageOptions::Crop::random)
    axis.offset = draws.between(-options.pad, spare + options.pad);
  else // Halves round to even, as in Python.
    axis.offset = spare < 0 ? spare / 2 : std::llrint(double(spare) / 2);
}

/// The crop of Szegedy et al., "Going deeper with convolutions".
void chooseRegion(ImageAxis &y, ImageAxis &x, Draws &draws) {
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
  ImageAxis &longer = y.length > x.length ? y : x;
  std::int64_t length = std::min<std::int64_t>(
      longer.length,
      std::llrint(double(std::min(y.length, x.length)) * kWidest));
  longer = {length, longer.size, (longer.length - length) / 2};
}

/// Weights are fixed-point numbers.
constexpr int kWeightBits = 22;

/// The pixels that make one pixel of the result.
struct Taps {
  std::int64_t first = 0;
  std::vector<std::int32_t> weights;
};

double triangleFilter(double distance) { return std::max(0.0, 1 - distance); }

/// This is Keys' cubic with a = -0.5.
double cubicFilter(double distance) {
  double x = distance;
  if (x < 1)
    return (1.5 * x - 2.5) * x * x + 1;
  return x < 2 ? -0.5 * (((x - 5) * x + 8) * x - 4) : 0;
}

std::vector<Taps> filterOf(const ImageAxis &axis, const ImageOptions &options) {
  bool isCubic = options.interpolation == ImageOptions::Interpolation::bicubic;
  double scale = double(axis.length) / double(axis.resized),
         stretch = std::max(scale, 1.0), radius = (isCubic ? 2 : 1) * stretch;
  std::vector<Taps> filter(axis.size);
  for (std::int64_t i = std::max<std::int64_t>(-axis.offset, 0);
       i < std::min(axis.size, axis.resized - axis.offset); ++i) {
    double center = (double(axis.offset + i) + 0.5) * scale;
    auto first = std::max<std::int64_t>(std::llround(center - radius), 0);
    auto end =
        std::min<std::int64_t>(std::llround(center + radius), axis.length);
    auto weight = [&](std::int64_t at) {
      double distance = std::abs(double(at) + 0.5 - center) / stretch;
      return isCubic ? cubicFilter(distance) : triangleFilter(distance);
    };
    double sum = 0;
    for (std::int64_t at = first; at < end; ++at)
      sum += weight(at);
    filter[i].first = axis.begin + first;
    for (std::int64_t at = first; at < end; ++at)
      filter[i].weights.push_back(
          std::lround(weight(at) / sum * (1 << kWeightBits)));
  }
  return filter;
}

std::uint8_t levelOf(std::int32_t sum) {
  return std::clamp((sum + (1 << (kWeightBits - 1))) >> kWeightBits, 0, 255);
}

template <int Channels>
std::vector<std::uint8_t> filterRow(const std::uint8_t *row,
                                    const std::vector<Taps> &filter) {
  std::vector<std::uint8_t> result(filter.size() * Channels);
  std::uint8_t *out = result.data();
  for (const Taps &taps : filter) {
    std::int32_t sums[Channels] = {};
    const std::uint8_t *in = row + taps.first * Channels;
    for (std::int32_t weight : taps.weights)
      for (std::int32_t &sum : sums)
        sum += weight * *in++;
    out = std::transform(sums, sums + Channels, out, levelOf);
  }
  return result;
}

Image resample(const Image &image, const std::vector<Taps> &vertical,
               const std::vector<Taps> &horizontal) {
  Image result{std::int64_t(vertical.size()), std::int64_t(horizontal.size()),
               image.channels};
  std::vector<std::int32_t> sums(result.width * result.channels);
  result.pixels.resize(result.height * sums.size());
  auto out = result.pixels.begin();
  auto filter = image.channels == 1 ? filterRow<1> : filterRow<3>;
  std::vector<std::vector<std::uint8_t>> rows(image.height);
  for (const Taps &taps : vertical) {
    std::fill(sums.begin(), sums.end(), 0);
    std::int64_t y = taps.first;
    for (std::int32_t weight : taps.weights) {
      if (rows[y].empty())
        rows[y] =
            filter(&image.pixels[y * image.width * image.channels], horizontal);
      const std::uint8_t *in = rows[y++].data();
      for (std::int32_t &sum : sums)
        sum += weight * *in++;
    }
    out = std::transform(sums.begin(), sums.end(), out, levelOf);
  }
  return result;
}

} // namespace

Image partita::transformImage(const Image &image, std::int64_t height,
                              std::int64_t width, const ImageOptions &options,
                              std::uint64_t seed, std::int64_t id) {
  Draws draws{seed, id};
  ImageAxis y{image.height, height}, x{image.width, width};
  if (options.crop == ImageOptions::Crop::randomResized) {
    chooseRegion(y, x, draws);
  } else {
    chooseSize(y, x, options.resize);
    chooseOffset(y, options, draws);
    chooseOffset(x, options, draws);
  }
  std::vector<Taps> horizontal = filterOf(x, options);
  if (options.flip && draws.between(0, 1))
    std::reverse(horizontal.begin(), horizontal.end());
  return resample(image, filterOf(y, options), horizontal);
}
