//===- ConvTrial.cpp - a convolution against its definition ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The trial has the program's own sizes, since cuDNN chooses its engine by
// them.
//
//===----------------------------------------------------------------------===//

#include "partita/half.h"
#include "train/check/Trial.h"

#include <algorithm>

using namespace partita;
using namespace partita::check;
using namespace partita::kernels;

namespace {

/// Numbers the elements of x or y.
struct ImageLayout {
  struct Place {
    std::int64_t sample, channel, cell;
  };

  Place placeOf(std::int64_t at) const {
    const std::int64_t sample = at / (channels * cells);
    return channelsLast ? Place{sample, at % channels, at / channels % cells}
                        : Place{sample, at / cells % channels, at % cells};
  }
  std::int64_t indexOf(std::int64_t sample, std::int64_t channel,
                       std::int64_t cell) const {
    return sample * channels * cells +
           (channelsLast ? cell * channels + channel : channel * cells + cell);
  }
  std::int64_t count() const { return samples * channels * cells; }

  std::int64_t samples, channels, cells;
  bool channelsLast;
};

/// The operands of one pass, and the elements of its result.
class ConvCase {
public:
  ConvCase(Trial &trial, const ConvCall &call)
      : call(call), s(call.sizes), out(s.out()),
        ofX{s.batch, s.inChannels, elementsOf(s.in), s.channelsLast},
        ofY{s.batch, s.outChannels, elementsOf(out), s.channelsLast},
        taps(elementsOf(s.kernel)), depth(s.inChannels / s.groups),
        filters(s.outChannels / s.groups) {
    auto typeOf = [&](ConvPass writer) {
      return call.pass == writer ? call.result : call.factors;
    };
    const bool sumsImages = call.pass == ConvPass::filterGrad;
    const std::int64_t spacing = sumsImages ? sparseSpacing() : 1;
    x = trial.draw(ofX.count(), typeOf(ConvPass::inputGrad));
    w = trial.draw(s.outChannels * depth * taps, typeOf(ConvPass::filterGrad));
    y = trial.draw(ofY.count(), typeOf(ConvPass::forward), spacing);
    bias = trial.draw(s.outChannels, DType::f32);
    drawnOfFilter.resize(s.outChannels);
    for (std::int64_t at = 0; sumsImages && at < y.size(); at += spacing)
      drawnOfFilter[ofY.placeOf(at).channel].push_back(at);
  }

  double forward(std::int64_t at) const {
    const auto [sample, filter, cell] = ofY.placeOf(at);
    double sum = call.hasBias ? bias[filter] : 0;
    for (std::int64_t tap = 0; tap < taps; ++tap)
      for (std::int64_t c = 0, in = inputOf(cell, tap); in >= 0 && c < depth;
           ++c)
        sum += x[ofX.indexOf(sample, filter / filters * depth + c, in)] *
               w[(filter * depth + c) * taps + tap];
    return sum;
  }

  double inputGrad(std::int64_t at) const {
    const auto [sample, channel, cell] = ofX.placeOf(at);
    const std::int64_t first = channel / depth * filters, c = channel % depth;
    double sum = 0;
    for (std::int64_t tap = 0; tap < taps; ++tap)
      for (std::int64_t f = first, window = outputOf(cell, tap);
           window >= 0 && f < first + filters; ++f)
        sum +=
            y[ofY.indexOf(sample, f, window)] * w[(f * depth + c) * taps + tap];
    return sum;
  }

  double filterGrad(std::int64_t at) const {
    const std::int64_t filter = at / (depth * taps), tap = at % taps;
    const std::int64_t channel = filter / filters * depth + at / taps % depth;
    double sum = 0;
    for (std::int64_t drawn : drawnOfFilter[filter]) {
      const ImageLayout::Place place = ofY.placeOf(drawn);
      if (std::int64_t in = inputOf(place.cell, tap); in >= 0)
        sum += x[ofX.indexOf(place.sample, channel, in)] * y[drawn];
    }
    return sum;
  }

  Operand x, w, y, bias;

private:
  /// The filter's gradient sums over whole images. So most of dy is 0, and the
  /// rest is spread evenly over all its channels and cells.
  std::int64_t sparseSpacing() const {
    constexpr std::int64_t kTerms = 1024;
    std::int64_t spacing = ofY.samples * ofY.cells / kTerms;
    if (spacing < 2)
      return 1;
    do
      spacing = primeAbove(spacing);
    while (ofY.count() % spacing == 0);
    return spacing;
  }

  /// Returns the cell of x under a tap of a window, or -1 in the padding.
  std::int64_t inputOf(std::int64_t window, std::int64_t tap) const {
    std::int64_t cell = 0, pitch = 1;
    for (std::size_t i = out.size(); i-- > 0; pitch *= s.in[i]) {
      const std::int64_t at = window % out[i] * s.strides[i] - s.padLow[i] +
                              tap % s.kernel[i] * s.dilations[i];
      if (at < 0 || at >= s.in[i])
        return -1;
      cell += at * pitch;
      window /= out[i];
      tap /= s.kernel[i];
    }
    return cell;
  }

  /// Returns the window that has a tap on a cell of x, or -1.
  std::int64_t outputOf(std::int64_t cell, std::int64_t tap) const {
    std::int64_t window = 0, pitch = 1;
    for (std::size_t i = out.size(); i-- > 0; pitch *= out[i]) {
      const std::int64_t start =
          cell % s.in[i] + s.padLow[i] - tap % s.kernel[i] * s.dilations[i];
      if (start < 0 || start % s.strides[i] != 0 ||
          start / s.strides[i] >= out[i])
        return -1;
      window += start / s.strides[i] * pitch;
      cell /= s.in[i];
      tap /= s.kernel[i];
    }
    return window;
  }

  const ConvCall &call;
  const ConvSizes &s;
  Dims out;
  ImageLayout ofX, ofY;
  /// The last two count the channels of x and y in one group.
  std::int64_t taps, depth, filters;
  std::vector<Dims> drawnOfFilter;
};

} // namespace

void check::run(Trial &trial, const ConvCall &call) {
  const ConvSizes &s = call.sizes;
  if (s.batch * s.inChannels * elementsOf(s.in) == 0 ||
      s.outChannels * elementsOf(s.out()) == 0)
    return;
  ConvCase c(trial, call);
  auto compare = [&](const auto &kernel, auto definition, Operand &result,
                     auto &...inputs) {
    auto launch = [&] {
      kernel(trial.stream, inputs.template data<float>()...,
             result.data<float>());
    };
    launch();
    trial.expect(result, toleranceOf(call.factors, s.tf32),
                 [&](std::int64_t at) { return (c.*definition)(at); });
    trial.time(launch);
  };
  auto forward = [&](const auto &kernel) {
    compare(kernel, &ConvCase::forward, c.y, c.x, c.w, c.bias);
  };
  auto inputGrad = [&](const auto &kernel) {
    compare(kernel, &ConvCase::inputGrad, c.x, c.y, c.w);
  };
  auto filterGrad = [&](const auto &kernel) {
    compare(kernel, &ConvCase::filterGrad, c.w, c.x, c.y);
  };

  Device &device = trial.device;
  const bool isHalf = call.factors != DType::f32;
  switch (call.pass) {
  case ConvPass::forward:
    return isHalf ? forward(HalfConvForward(device, s, call.hasBias,
                                            call.factors, call.result))
                  : forward(ConvForward(device, s, call.hasBias));
  case ConvPass::inputGrad:
    return isHalf ? inputGrad(
                        HalfConvInputGrad(device, s, call.factors, call.result))
                  : inputGrad(ConvInputGrad(device, s));
  case ConvPass::filterGrad:
    return isHalf ? filterGrad(HalfConvFilterGrad(device, s, call.factors))
                  : filterGrad(ConvFilterGrad(device, s));
  }
}
