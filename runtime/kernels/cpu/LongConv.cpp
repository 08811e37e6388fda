//===- LongConv.cpp - Long filters over groups of a signal ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Speech models embed positions by a grouped convolution of about 128 taps,
// for whose wide padding oneDNN has no fast code. Once a group's channels are
// copied out, the inputs of each output are one contiguous run. These runs
// overlap, and are the rows of a matrix product without a copy of their own.
//
//===----------------------------------------------------------------------===//

#include "Product.h"
#include "Tiles.h"

using namespace partita;
using namespace partita::kernels;

namespace {

/// One group's `channels` of signals [n, length, groups * channels].
struct Signals {
  std::int64_t length, channels;
};

/// The input gradient is a convolution of dy with mirrored filters.
class LongConv final : public Product {
public:
  LongConv(const ConvSizes &sizes, ConvPass pass)
      : pass(pass), from{sizes.in[0], sizes.inChannels / sizes.groups},
        to{sizes.out()[0], sizes.outChannels / sizes.groups},
        batch(sizes.batch), groups(sizes.groups), taps(sizes.kernel[0]),
        pad(sizes.padLow[0]) {
    if (pass == ConvPass::inputGrad) {
      std::swap(from, to);
      pad = taps - 1 - pad;
    }
    terms = taps * from.channels;
    columns = wholeVectors(to.channels);
  }

  void run(const void *first, const void *second, const float *bias,
           void *result) const override;
  std::size_t bytes() const override {
    return ThreadSpace::total(bytesOfThread());
  }

private:
  /// So many terms of a product stay in the first cache.
  static constexpr std::int64_t kTermsAtOnce = 128;

  /// The tiles are [terms, columns], [outputs, columns] and the padded signal.
  struct Group {
    std::int64_t index;
    Tile filters, outputs, padded;
  };

  std::size_t bytesOfThread() const {
    return ((terms + to.length) * columns +
            (to.length + taps) * from.channels) *
           sizeof(float);
  }
  std::int64_t offsetIn(const Signals &signals, const Group &group,
                        std::int64_t sample, std::int64_t row) const {
    return ((sample * signals.length + row) * groups + group.index) *
           signals.channels;
  }
  TensorRows outputRows(const Group &group, std::int64_t sample) const {
    return {DType::f32, offsetIn(to, group, sample, 0), groups * to.channels,
            to.length, to.channels};
  }

  /// Calls visit(element of the group's filters, its offset in w).
  template <typename Visit>
  void forEachWeight(const Group &group, const Visit &visit) const;
  void copyPadded(const Group &group, const float *x,
                  std::int64_t sample) const;
  void convolve(const Group &group, const float *x, const float *w,
                const float *bias, float *y) const;
  void correlate(const Group &group, const float *x, const float *dy,
                 float *dw) const;

  ConvPass pass;
  Signals from, to;
  std::int64_t batch, groups, taps, pad, terms, columns;
};

} // namespace

template <typename Visit>
void LongConv::forEachWeight(const Group &group, const Visit &visit) const {
  const std::int64_t first = group.index * terms * to.channels;
  for (std::int64_t in = 0; in < from.channels; ++in)
    for (std::int64_t tap = 0; tap < taps; ++tap)
      for (std::int64_t out = 0; out < to.channels; ++out)
        visit(group.filters[tap * from.channels + in][out],
              first + (pass == ConvPass::inputGrad
                           ? (in * to.channels + out + 1) * taps - 1 - tap
                           : (out * from.channels + in) * taps + tap));
}

void LongConv::copyPadded(const Group &group, const float *x,
                          std::int64_t sample) const {
  const std::int64_t rows = to.length + taps - 1;
  clear(group.padded, rows);
  for (auto row = std::max<std::int64_t>(pad, 0);
       row < std::min(rows, pad + from.length); ++row)
    std::copy_n(x + offsetIn(from, group, sample, row - pad), from.channels,
                group.padded[row]);
}

void LongConv::convolve(const Group &group, const float *x, const float *w,
                        const float *bias, float *y) const {
  forEachWeight(group, [w](float &packed, std::int64_t at) { packed = w[at]; });
  for (std::int64_t sample = 0; sample < batch; ++sample) {
    copyPadded(group, x, sample);
    clear(group.outputs, to.length);
    for (std::int64_t row = 0; bias && row < to.length; ++row)
      std::copy_n(bias + group.index * to.channels, to.channels,
                  group.outputs[row]);
    for (std::int64_t k = 0; k < terms; k += kTermsAtOnce)
      multiply(plain(group.padded.from(0, k)), group.filters.from(k, 0),
               group.outputs, to.length, to.channels,
               std::min(kTermsAtOnce, terms - k), /*adds=*/true);
    writeRows(group.outputs, 1.0f, y, outputRows(group, sample));
  }
}

void LongConv::correlate(const Group &group, const float *x, const float *dy,
                         float *dw) const {
  for (std::int64_t sample = 0; sample < batch; ++sample) {
    copyPadded(group, x, sample);
    readRows(dy, outputRows(group, sample), 1.0f, group.outputs);
    for (std::int64_t k = 0; k < to.length; k += kTermsAtOnce)
      multiply(transposed(group.padded.from(k, 0)), group.outputs.from(k, 0),
               group.filters, terms, to.channels,
               std::min(kTermsAtOnce, to.length - k), /*adds=*/true);
  }
  forEachWeight(group,
                [dw](float packed, std::int64_t at) { dw[at] = packed; });
}

void LongConv::run(const void *first, const void *second, const float *bias,
                   void *result) const {
  auto *a = static_cast<const float *>(first);
  auto *b = static_cast<const float *>(second);
  const ThreadSpace space(bytesOfThread());
  parallelTasks(
      groups, groups * terms * to.length, [&](std::int64_t index, int thread) {
        const Tile filters{space.of(thread), columns},
            outputs = filters.from(terms, 0);
        const Group group{
            index, filters, outputs, {outputs[to.length], from.channels}};
        clear(filters, terms);
        if (pass == ConvPass::filterGrad)
          correlate(group, a, b, static_cast<float *>(result));
        else
          convolve(group, a, b, bias, static_cast<float *>(result));
      });
}

ProductPtr kernels::prepareLongConv(const ConvSizes &sizes, ConvPass pass) {
  // Threads take whole groups, and vectors the channels of one.
  constexpr std::int64_t kFewestTaps = 16, kFewestGroups = 4,
                         kFewestChannels = 8;
  if (kLanes < 8 || sizes.strides != Dims{1} || sizes.dilations != Dims{1} ||
      sizes.kernel[0] < kFewestTaps || sizes.groups < kFewestGroups ||
      std::min(sizes.inChannels, sizes.outChannels) <
          kFewestChannels * sizes.groups)
    return nullptr;
  return std::make_unique<LongConv>(sizes, pass);
}
