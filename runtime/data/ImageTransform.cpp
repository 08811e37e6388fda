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

#include <algorithm>
#include <cmath>
#include <limits>

using namespace partita;

namespace {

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

std::vector<Taps> filterOf(const AxisGeometry &axis,
                           const ImageOptions &options) {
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
  if (axis.isFlipped)
    std::reverse(filter.begin(), filter.end());
  return filter;
}

/// This holds a sum of weighted levels.
template <typename Level>
using SumOfLevels =
    std::conditional_t<sizeof(Level) == 1, std::int32_t, std::int64_t>;

template <typename Level> Level levelOf(SumOfLevels<Level> sum) {
  return std::clamp<SumOfLevels<Level>>((sum + (1 << (kWeightBits - 1))) >>
                                            kWeightBits,
                                        0, std::numeric_limits<Level>::max());
}

template <typename Level, int Channels>
std::vector<Level> filterRow(const Level *row,
                             const std::vector<Taps> &filter) {
  std::vector<Level> result(filter.size() * Channels);
  Level *out = result.data();
  for (const Taps &taps : filter) {
    SumOfLevels<Level> sums[Channels] = {};
    const Level *in = row + taps.first * Channels;
    for (SumOfLevels<Level> weight : taps.weights)
      for (auto &sum : sums)
        sum += weight * *in++;
    out = std::transform(sums, sums + Channels, out, levelOf<Level>);
  }
  return result;
}

/// `pixels` are those of `image`.
template <typename Level>
std::vector<Level> resample(const Image &image,
                            const std::vector<Level> &pixels,
                            const std::vector<Taps> &vertical,
                            const std::vector<Taps> &horizontal) {
  std::vector<SumOfLevels<Level>> sums(horizontal.size() * image.channels);
  std::vector<Level> result(vertical.size() * sums.size());
  auto out = result.begin();
  auto filter = image.channels == 1 ? filterRow<Level, 1> : filterRow<Level, 3>;
  std::vector<std::vector<Level>> rows(image.height);
  for (const Taps &taps : vertical) {
    std::fill(sums.begin(), sums.end(), 0);
    std::int64_t y = taps.first;
    for (SumOfLevels<Level> weight : taps.weights) {
      if (rows[y].empty())
        rows[y] = filter(&pixels[y * image.width * image.channels], horizontal);
      const Level *in = rows[y++].data();
      for (auto &sum : sums)
        sum += weight * *in++;
    }
    out = std::transform(sums.begin(), sums.end(), out, levelOf<Level>);
  }
  return result;
}

} // namespace

Image partita::transformImage(const Image &image, const Dims &size,
                              const Augmentation &augmentation,
                              std::int64_t id) {
  std::vector<AxisGeometry> axes =
      augmentation.choose({image.height, image.width}, size, id);
  std::vector<Taps> vertical = filterOf(axes[0], augmentation.options),
                    horizontal = filterOf(axes[1], augmentation.options);
  Image result{size[0], size[1], image.channels};
  if (image.isDeep())
    result.deepPixels = resample(image, image.deepPixels, vertical, horizontal);
  else
    result.pixels = resample(image, image.pixels, vertical, horizontal);
  return result;
}
