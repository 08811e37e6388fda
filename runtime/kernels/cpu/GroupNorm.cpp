//===- GroupNorm.cpp - The sums of group normalization --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The image is summed for each sample and channel, which reads it in order in
// both layouts. The channels of a group are then added up in place.
//
//===----------------------------------------------------------------------===//

#include "../FusedSizes.h"
#include "ColumnSums.h"

#include <cmath>
#include <numeric>

using namespace partita;
using namespace partita::kernels;

namespace {

/// kSums sums over the positions, for each sample and channel.
template <std::size_t kSums> struct ChannelSums final : Kernel::State {
  ChannelSums(const char *kernel, const GroupNormSizes &sizes)
      : sizes(sizes), columns(sizes.batch, sizes.positions, sizes.channels) {
    checkGroupNorm(kernel, sizes, /*hasF16=*/false);
    workspace = sizes.channelsLast ? columns.workspaceBytes() : 0;
  }

  std::int64_t count() const { return sizes.batch * sizes.channels; }

  /// terms(dy, x - mean) gives the vectors that are added; `mean` may be null.
  /// finish(i, sums) is called for each of `count()` channels.
  template <typename Gradient, typename Element, typename Terms,
            typename Finish>
  void run(const Gradient *dy, const Element *x, const float *mean,
           const Terms &terms, const Finish &finish) const {
    if (sizes.channelsLast)
      return columns.run(
          [=](std::int64_t offset, std::int64_t i, auto lanes) {
            Vector centre = mean ? load(mean + i, lanes) : Vector{};
            return terms(load(dy + offset, lanes),
                         load(x + offset, lanes) - centre);
          },
          finish);
    const std::int64_t size = sizes.positions;
    parallelFor(count(), size, [&](std::int64_t begin, std::int64_t end, int) {
      for (std::int64_t i = begin; i < end; ++i) {
        std::array<double, kSums> sums;
        float centre = mean ? mean[i] : 0.0f;
#pragma GCC unroll 2
        for (std::size_t k = 0; k < kSums; ++k) {
          LongSum sum;
          sum.add(
              size,
              [&](Vector dy, Vector x) { return terms(dy, x - centre)[k]; },
              dy + i * size, x + i * size);
          sums[k] = sum.total();
        }
        finish(i, sums);
      }
    });
  }

  GroupNormSizes sizes;
  ColumnSums<kSums> columns;
  /// Of the gradient only.
  float eps = 0.0f;
  DType dyType = DType::f32;
};

} // namespace

GroupMean::GroupMean(Device &, const GroupNormSizes &sizes)
    : Kernel(reserved(std::make_unique<ChannelSums<1>>("group_mean", sizes))) {}

void GroupMean::operator()(Stream &stream, const void *x, const float *mean,
                           float *y) const {
  const auto &norm = as<ChannelSums<1>>(state);
  stream.run("group_mean", [&norm, x, mean, y] {
    const GroupNormSizes &sizes = norm.sizes;
    withElements(sizes.input, x, [&](auto *elements) {
      norm.run(
          elements, elements, mean,
          [mean](Vector, Vector v) {
            return ColumnSums<1>::Terms{mean ? v * v : v};
          },
          [&](std::int64_t i, ColumnSums<1>::Sums sums) {
            y[i] = static_cast<float>(sizes.scale * sums[0]);
          });
    });
    for (float *group = y; group < y + norm.count(); group += sizes.groupSize)
      std::fill_n(group, sizes.groupSize,
                  static_cast<float>(
                      std::accumulate(group, group + sizes.groupSize, 0.0)));
  });
}

static std::unique_ptr<Kernel::State> prepareSums(const GroupNormSizes &sizes,
                                                  float eps, DType dy) {
  checkElements("group_norm_sums", dy, /*hasF16=*/false);
  auto state = std::make_unique<ChannelSums<2>>("group_norm_sums", sizes);
  state->eps = eps;
  state->dyType = dy;
  return reserved(std::move(state));
}

GroupNormSums::GroupNormSums(Device &, const GroupNormSizes &sizes, float eps,
                             DType dy)
    : Kernel(prepareSums(sizes, eps, dy)) {}

/// `offset` and `tilt` come with each channel's sums of dy and of
/// dy * (x - mean).
static void finishSums(const GroupNormSizes &sizes, float eps,
                       const float *mean, const float *variance,
                       const float *gamma, float *tilt, float *offset,
                       float *dgamma, float *dbeta) {
  std::fill_n(dgamma, sizes.channels, 0.0f);
  std::fill_n(dbeta, sizes.channels, 0.0f);
  for (std::int64_t first = 0; first < sizes.batch * sizes.channels;
       first += sizes.groupSize) {
    double r = 1 / std::sqrt(double(variance[first]) + eps);
    double plain = 0, weighted = 0;
    for (std::int64_t i = first, c = first % sizes.channels;
         i < first + sizes.groupSize; ++i, ++c) {
      dbeta[c] += offset[i];
      dgamma[c] += static_cast<float>(r * tilt[i]);
      plain += double(gamma[c]) * offset[i];
      weighted += double(gamma[c]) * tilt[i];
    }
    double slope = -sizes.scale * r * r * r * weighted;
    double level = -sizes.scale * r * plain - mean[first] * slope;
    std::fill_n(tilt + first, sizes.groupSize, static_cast<float>(slope));
    std::fill_n(offset + first, sizes.groupSize, static_cast<float>(level));
  }
}

void GroupNormSums::operator()(Stream &stream, const void *dy, const void *x,
                               const float *mean, const float *variance,
                               const float *gamma, float *tilt, float *offset,
                               float *dgamma, float *dbeta) const {
  const auto &norm = as<ChannelSums<2>>(state);
  stream.run("group_norm_sums", [&norm, dy, x, mean, variance, gamma, tilt,
                                 offset, dgamma, dbeta] {
    auto terms = [](Vector gradient, Vector centred) {
      return ColumnSums<2>::Terms{gradient, gradient * centred};
    };
    auto finish = [&](std::int64_t i, ColumnSums<2>::Sums sums) {
      offset[i] = static_cast<float>(sums[0]);
      tilt[i] = static_cast<float>(sums[1]);
    };
    withElements(norm.dyType, dy, [&](auto *gradients) {
      withElements(norm.sizes.input, x, [&](auto *elements) {
        norm.run(gradients, elements, mean, terms, finish);
      });
    });
    finishSums(norm.sizes, norm.eps, mean, variance, gamma, tilt, offset,
               dgamma, dbeta);
  });
}
