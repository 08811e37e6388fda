//===- PatchGrad.cpp - Filter gradients as matrix products ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The cells of x that an output meets are copied into one row (im2col), for
// some hundred outputs at a time; dw is the product of dy's transpose and these
// rows.
//
//===----------------------------------------------------------------------===//

#include "OneDnn.h"
#include "Product.h"
#include "Simd.h"

using namespace partita;
using namespace partita::kernels;

namespace {

class PatchGrad final : public Product {
public:
  explicit PatchGrad(const ConvSizes &sizes)
      : sizes(sizes), out(sizes.out()), taps(elementsOf(sizes.kernel)),
        width(taps * sizes.inChannels), lines(sizes.batch * out[0]),
        linesAtOnce(std::min(
            lines, piecesOf(std::max<std::int64_t>(384, kPatchFloats / width),
                            out[1]))) {}

  void run(const void *x, const void *dy, const float *bias,
           void *dw) const override;
  std::size_t bytes() const override {
    return (linesAtOnce * out[1] + sizes.outChannels) * width * sizeof(float);
  }

private:
  /// What stays in the second cache between the copy and the product.
  static constexpr std::int64_t kPatchFloats = 1 << 17;

  /// The patches of one row of outputs, each by tap and channel.
  void copyLine(const float *x, std::int64_t line, float *to) const;

  ConvSizes sizes;
  Dims out;
  std::int64_t taps, width, lines, linesAtOnce;
};

} // namespace

void PatchGrad::copyLine(const float *x, std::int64_t line, float *to) const {
  std::int64_t channels = sizes.inChannels, columns = sizes.kernel[1];
  const float *sample =
      x + line / out[0] * sizes.in[0] * sizes.in[1] * channels;
  std::int64_t top = line % out[0] * sizes.strides[0] - sizes.padLow[0];
  for (std::int64_t column = 0; column < out[1]; ++column) {
    std::int64_t left = column * sizes.strides[1] - sizes.padLow[1];
    std::int64_t first = std::clamp<std::int64_t>(-left, 0, columns);
    std::int64_t end = std::clamp(sizes.in[1] - left, first, columns);
    for (std::int64_t i = 0; i < sizes.kernel[0];
         ++i, to += columns * channels) {
      std::int64_t row = top + i * sizes.dilations[0];
      bool isInside = row >= 0 && row < sizes.in[0];
      if (!isInside || end - first < columns)
        std::fill_n(to, columns * channels, 0.0f);
      if (!isInside || first == end)
        continue;
      const float *from =
          sample + (row * sizes.in[1] + left + first) * channels;
      forEachVector((end - first) * channels, [&](std::int64_t j, auto lanes) {
        store(to + first * channels + j, load(from + j, lanes), lanes);
      });
    }
  }
}

void PatchGrad::run(const void *x, const void *dy, const float *,
                    void *dw) const {
  auto *sums = static_cast<float *>(kernels::workspace(bytes()));
  float *patches = sums + sizes.outChannels * width;
  auto *to = static_cast<float *>(dw);
  for (std::int64_t first = 0; first < lines; first += linesAtOnce) {
    std::int64_t count = std::min(linesAtOnce, lines - first);
    parallelFor(count, out[1] * width,
                [&](std::int64_t begin, std::int64_t end, int) {
                  for (std::int64_t i = begin; i < end; ++i)
                    copyLine(static_cast<const float *>(x), first + i,
                             patches + i * out[1] * width);
                });
    MatmulSizes product{1, sizes.outChannels, width, count * out[1], true};
    product.accumulate = first > 0;
    gemm(product,
         static_cast<const float *>(dy) + first * out[1] * sizes.outChannels,
         patches, taps == 1 ? to : sums);
  }
  if (taps == 1)
    return;
  parallelFor(
      sizes.outChannels, width, [&](std::int64_t begin, std::int64_t end, int) {
        for (std::int64_t i = begin * width; i < end * width; i += width)
          for (std::int64_t c = 0; c < sizes.inChannels; ++c)
            for (std::int64_t tap = 0; tap < taps; ++tap)
              to[i + c * taps + tap] = sums[i + tap * sizes.inChannels + c];
      });
}

ProductPtr kernels::preparePatchGrad(const ConvSizes &sizes) {
  // A signal is an image of one column.
  if (sizes.in.size() == 1) {
    ConvSizes image = sizes;
    for (Dims *each :
         {&image.in, &image.kernel, &image.strides, &image.dilations})
      each->push_back(1);
    image.padLow.push_back(0);
    image.padHigh.push_back(0);
    return preparePatchGrad(image);
  }
  // With few filters the copy costs more than the product, above all where it
  // moves the three channels of a picture at a time.
  const std::int64_t fewestFilters =
      sizes.inChannels < 8                          ? 33
      : kLanes == 8 && elementsOf(sizes.kernel) > 1 ? 16
                                                    : 32;
  if (sizes.in.size() != 2 || sizes.groups != 1 || sizes.dilations[1] != 1 ||
      sizes.outChannels < fewestFilters)
    return nullptr;
  return std::make_unique<PatchGrad>(sizes);
}
