//===- GroupNorm.cu - The sums of group normalization ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The image is summed for each sample and channel, which reads it in order in
// both layouts. A warp then adds up the channels of a group in place.
//
//===----------------------------------------------------------------------===//

#include "../FusedSizes.h"
#include "Lanes.h"
#include "Packs.h"
#include "Reduction.h"

using namespace partita;
using namespace partita::kernels;

namespace {

/// The sums of dy and of dy * (x - mean), or what is made of them.
struct SumPair {
  double plain, weighted;
};
/// The same over a few elements.
struct ShortSumPair {
  float plain, weighted;

  __device__ operator SumPair() const { return {plain, weighted}; }
};

struct GroupNormState final : Kernel::State {
  GroupNormState(const char *kernel, const GroupNormSizes &sizes,
                 float eps = 0.0f, DType dyType = DType::f32)
      : sizes(sizes), eps(eps), dyType(dyType),
        positions(
            sizes.channelsLast
                ? ReducePlan(kernel,
                             {sizes.batch, sizes.positions, sizes.channels},
                             {1})
                : ReducePlan(kernel,
                             {sizes.batch, sizes.channels, sizes.positions},
                             {2})),
        samples(kernel, {sizes.batch, sizes.channels}, {0}) {
    checkGroupNorm(kernel, sizes, /*hasF16=*/true);
    checkElements(kernel, dyType, /*hasF16=*/true);
    workspace = std::max(positions.workspaceBytes(sizeof(SumPair)),
                         samples.workspaceBytes(sizeof(SumPair)));
  }

  std::int64_t groups() const {
    return sizes.batch * sizes.channels / sizes.groupSize;
  }
  /// With a warp for each group.
  unsigned groupBlocks() const { return cuda::blocksFor(groups() * kWarp); }

  GroupNormSizes sizes;
  float eps;
  DType dyType;
  /// The reductions of an image and of statistics to their channels.
  ReducePlan positions, samples;
};

/// Operations of Reduction.h.
struct ChannelMoment {
  using Value = double;
  using Term = float;
  __device__ Value start() const { return 0.0; }
  template <int kCount>
  __device__ Terms<kCount, Term> terms(std::int64_t offset, std::int64_t output,
                                       int step) const {
    Pack<kCount> inputs = x.loadUnaligned<kCount>(offset);
    Terms<kCount, Term> all;
#pragma unroll
    for (int k = 0; k < kCount; ++k, output += step) {
      float centred = inputs.at[k] - (mean ? mean[output] : 0.0f);
      all.at[k] = mean ? centred * centred : centred;
    }
    return all;
  }
  template <typename T> __device__ T combine(T a, T b) const { return a + b; }
  __device__ void store(std::int64_t output, Value value) const {
    y[output] = static_cast<float>(scale * value);
  }

  Packs x;
  const float *mean;
  float *y;
  float scale;
};

struct AddPairs {
  using Value = SumPair;
  __device__ Value start() const { return {0.0, 0.0}; }
  template <typename T> __device__ T combine(T a, T b) const {
    return {a.plain + b.plain, a.weighted + b.weighted};
  }
  __device__ void store(std::int64_t output, Value value) const {
    plain[output] = static_cast<float>(value.plain);
    weighted[output] = static_cast<float>(value.weighted);
  }

  float *plain, *weighted;
};

struct OverPositions : AddPairs {
  using Term = ShortSumPair;
  template <int kCount>
  __device__ Terms<kCount, Term> terms(std::int64_t offset, std::int64_t output,
                                       int step) const {
    const auto [gradients, inputs] = dy.loadWith<kCount>(x, offset);
    Terms<kCount, Term> all;
#pragma unroll
    for (int k = 0; k < kCount; ++k, output += step)
      all.at[k] = {gradients.at[k],
                   gradients.at[k] * (inputs.at[k] - mean[output])};
    return all;
  }

  Packs dy, x;
  const float *mean;
};

struct OverSamples : AddPairs {
  __device__ Value term(std::int64_t offset, std::int64_t) const {
    return {plainSums[offset],
            weightedSums[offset] / sqrtf(variance[offset] + eps)};
  }

  const float *plainSums, *weightedSums, *variance;
  float eps;
};

struct AddLanes {
  __device__ float operator()(float a, float b) const { return a + b; }
};

/// Gives each channel the sum of its group.
__global__ void shareMomentKernel(std::int64_t groups, std::int64_t size,
                                  float *y) {
  for (std::int64_t g = firstPosition<kWarp>(); g < groups;
       g += positionStride<kWarp>()) {
    float *own = y + g * size, sum = 0.0f;
    for (std::int64_t i = laneIndex<kWarp>(); i < size; i += kWarp)
      sum += own[i];
    sum = combineLanes<kWarp>(sum, AddLanes());
    for (std::int64_t i = laneIndex<kWarp>(); i < size; i += kWarp)
      own[i] = sum;
  }
}

/// `offset` and `tilt` come with the channels' plain and weighted sums.
__global__ void shareSumsKernel(std::int64_t groups, GroupNormSizes sizes,
                                float eps, const float *mean,
                                const float *variance, const float *gamma,
                                float *tilt, float *offset) {
  for (std::int64_t g = firstPosition<kWarp>(); g < groups;
       g += positionStride<kWarp>()) {
    const std::int64_t first = g * sizes.groupSize,
                       end = first + sizes.groupSize;
    float plain = 0.0f, weighted = 0.0f;
    for (std::int64_t i = first + laneIndex<kWarp>(); i < end; i += kWarp) {
      plain += gamma[i % sizes.channels] * offset[i];
      weighted += gamma[i % sizes.channels] * tilt[i];
    }
    float r = 1.0f / sqrtf(variance[first] + eps), share = -sizes.scale * r;
    float slope = share * r * (r * combineLanes<kWarp>(weighted, AddLanes()));
    float level =
        share * combineLanes<kWarp>(plain, AddLanes()) - mean[first] * slope;
    for (std::int64_t i = first + laneIndex<kWarp>(); i < end; i += kWarp) {
      tilt[i] = slope;
      offset[i] = level;
    }
  }
}

} // namespace

GroupMean::GroupMean(Device &device, const GroupNormSizes &sizes)
    : Kernel(reserved(device,
                      std::make_unique<GroupNormState>("group_mean", sizes))) {}

void GroupMean::operator()(Stream &stream, const void *x, const float *mean,
                           float *y) const {
  const auto &norm = as<GroupNormState>(state);
  const GroupNormSizes &sizes = norm.sizes;
  stream.run("group_mean", [&] {
    reduce(stream, norm.positions,
           ChannelMoment{Packs(x, sizes.input), mean, y, sizes.scale});
    if (sizes.groupSize > 1)
      cuda::launch(shareMomentKernel, norm.groupBlocks(), cuda::kThreads, 0,
                   stream, norm.groups(), sizes.groupSize, y);
  });
}

GroupNormSums::GroupNormSums(Device &device, const GroupNormSizes &sizes,
                             float eps, DType dy)
    : Kernel(reserved(device, std::make_unique<GroupNormState>(
                                  "group_norm_sums", sizes, eps, dy))) {}

void GroupNormSums::operator()(Stream &stream, const void *dy, const void *x,
                               const float *mean, const float *variance,
                               const float *gamma, float *tilt, float *offset,
                               float *dgamma, float *dbeta) const {
  const auto &norm = as<GroupNormState>(state);
  stream.run("group_norm_sums", [&] {
    reduce(stream, norm.positions,
           OverPositions{{offset, tilt},
                         Packs(dy, norm.dyType),
                         Packs(x, norm.sizes.input),
                         mean});
    reduce(stream, norm.samples,
           OverSamples{{dbeta, dgamma}, offset, tilt, variance, norm.eps});
    cuda::launch(shareSumsKernel, norm.groupBlocks(), cuda::kThreads, 0, stream,
                 norm.groups(), norm.sizes, norm.eps, mean, variance, gamma,
                 tilt, offset);
  });
}
