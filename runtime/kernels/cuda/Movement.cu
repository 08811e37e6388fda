//===- Movement.cu - Concatenation, copies and fills ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The kernels that only move whole runs of memory.
//
//===----------------------------------------------------------------------===//

#include "Divisor.h"
#include "Fill.h"
#include "KernelState.h"
#include "Packs.h"
#include "partita/rounding.h"

#include <algorithm>

using namespace partita;
using namespace partita::kernels;

namespace {

struct CountState final : Kernel::State {
  explicit CountState(std::int64_t count) : count(count) {}
  std::int64_t count;
};

struct IotaState final : Kernel::State {
  IotaState(std::int64_t count, std::int64_t start)
      : count(count), start(start) {}
  std::int64_t count, start;
};

__global__ void iotaKernel(std::int64_t count, std::int64_t start, float *y) {
#pragma unroll 1
  for (std::int64_t i = cuda::firstIndex(); i < count; i += cuda::indexStride())
    y[i] = static_cast<float>(start + i);
}

template <int kCount>
__global__ void convertKernel(std::int64_t packs, Packs x, Packs y) {
  for (std::int64_t i = cuda::firstIndex(); i < packs; i += cuda::indexStride())
    y.store(i * kCount, x.load<kCount>(i * kCount));
}

__global__ void addBiasKernel(const float *bias, bool relu, Packs y,
                              std::int64_t count, Divisor channels,
                              Divisor inner) {
#pragma unroll 1
  for (std::int64_t i = cuda::firstIndex(); i < count;
       i += cuda::indexStride()) {
    float value = y.load<1>(i).at[0] + bias[i / inner % channels];
    // NaN is not below 0.
    y.store(i, Pack<1>{{relu && value < 0.0f ? 0.0f : value}});
  }
}

template <int kCount>
__global__ void accumulateKernel(bool isFirst, const Pack<kCount> *x,
                                 Pack<kCount> *total, std::int64_t packs) {
#pragma unroll 1
  for (std::int64_t i = cuda::firstIndex(); i < packs;
       i += cuda::indexStride()) {
    Pack<kCount> sum = x[i];
    if (!isFirst) {
      Pack<kCount> before = total[i];
#pragma unroll
      for (int k = 0; k < kCount; ++k)
        sum.at[k] += before.at[k];
    }
    total[i] = sum;
  }
}

template <int kCount>
void accumulate(Stream &stream, bool isFirst, const float *x, float *total,
                std::int64_t count) {
  cuda::launch(accumulateKernel<kCount>, cuda::blocksFor(count / kCount),
               cuda::kThreads, 0, stream, isFirst,
               reinterpret_cast<const Pack<kCount> *>(x),
               reinterpret_cast<Pack<kCount> *>(total), count / kCount);
}

__global__ void scaleKernel(const float *x, float *y, float factor,
                            std::int64_t count) {
#pragma unroll 1
  for (std::int64_t i = cuda::firstIndex(); i < count; i += cuda::indexStride())
    y[i] = x[i] * factor;
}

__global__ void fillKernel(float value, float *y, std::int64_t count) {
#pragma unroll 1
  for (std::int64_t i = cuda::firstIndex(); i < count; i += cuda::indexStride())
    y[i] = value;
}

} // namespace

void kernels::convert(Stream &stream, std::int64_t count, DType xType,
                      const void *x, DType yType, void *y) {
  const bool inFours = areFours(count, {x, y});
  const std::int64_t packs = inFours ? count / 4 : count;
  cuda::launch(inFours ? convertKernel<4> : convertKernel<1>,
               cuda::blocksFor(packs), cuda::kThreads, 0, stream, packs,
               Packs(x, xType), Packs(y, yType));
}

void kernels::fill(Stream &stream, float value, float *y, std::int64_t count) {
  cuda::launch(fillKernel, cuda::blocksFor(count), cuda::kThreads, 0, stream,
               value, y, count);
}

void kernels::addBias(Stream &stream, const float *bias, bool relu, DType type,
                      void *y, std::int64_t count, std::int64_t channels,
                      std::int64_t inner) {
  cuda::launch(addBiasKernel, cuda::blocksFor(count), cuda::kThreads, 0, stream,
               bias, relu, Packs(y, type), count, Divisor(channels),
               Divisor(inner));
}

Fill::Fill(Device &, std::int64_t count)
    : Kernel(std::make_unique<CountState>(count)) {
  checkShape("fill", {count});
}

void Fill::operator()(Stream &stream, float value, float *y) const {
  std::int64_t count = as<CountState>(state).count;
  stream.run("fill", [=, &stream] { fill(stream, value, y, count); });
}

Accumulate::Accumulate(Device &, std::int64_t count)
    : Kernel(std::make_unique<CountState>(count)) {
  checkShape("accumulate", {count});
}

void Accumulate::operator()(Stream &stream, const float *x, float *total,
                            std::int64_t microStep) const {
  std::int64_t count = as<CountState>(state).count;
  stream.run("accumulate", [=, &stream] {
    if (areFours(count, {x, total}))
      accumulate<4>(stream, microStep == 0, x, total, count);
    else
      accumulate<1>(stream, microStep == 0, x, total, count);
  });
}

namespace {
struct RoundedSumState final : Kernel::State {
  RoundedSumState(std::int64_t count, DType terms)
      : count(count), terms(terms) {}

  std::int64_t count;
  DType terms;
};

template <int kCount>
__global__ void addRoundedKernel(Packs x, std::uint16_t *total,
                                 std::int64_t packs, RoundingNoise noise,
                                 std::uint32_t microStep) {
  auto *sums = reinterpret_cast<Pack<kCount, std::uint16_t> *>(total);
#pragma unroll 1
  for (std::int64_t i = cuda::firstIndex(); i < packs;
       i += cuda::indexStride()) {
    Pack<kCount> term = x.load<kCount>(i * kCount);
    Pack<kCount, std::uint16_t> sum = {};
    if (microStep > 0)
      sum = sums[i];
#pragma unroll
    for (int k = 0; k < kCount; ++k)
      sum.at[k] = roundToBf16(widenBf16(sum.at[k]) + term.at[k],
                              noise(std::uint32_t(i * kCount + k), microStep));
    sums[i] = sum;
  }
}
} // namespace

RoundedAccumulate::RoundedAccumulate(Device &, std::int64_t count, DType terms)
    : Kernel(std::make_unique<RoundedSumState>(count, terms)) {
  checkShape("accumulate", {count});
}

void RoundedAccumulate::operator()(Stream &stream, const void *x, void *total,
                                   std::int64_t microStep, std::uint64_t seed,
                                   std::int64_t step, std::int64_t id) const {
  const auto &sum = as<RoundedSumState>(state);
  RoundingNoise noise(seed, step, std::uint64_t(id));
  auto *bits = static_cast<std::uint16_t *>(total);
  stream.run("accumulate", [=, &stream, &sum] {
    bool isInFours = areFours(sum.count, {x, total});
    std::int64_t packs = isInFours ? sum.count / 4 : sum.count;
    cuda::launch(isInFours ? addRoundedKernel<4> : addRoundedKernel<1>,
                 cuda::blocksFor(packs), cuda::kThreads, 0, stream,
                 Packs(x, sum.terms), bits, packs, noise,
                 std::uint32_t(microStep));
  });
}

ScaleBy::ScaleBy(Device &, std::int64_t count)
    : Kernel(std::make_unique<CountState>(count)) {
  checkShape("scale", {count});
}

void ScaleBy::operator()(Stream &stream, const float *x, float *y,
                         float factor) const {
  std::int64_t count = as<CountState>(state).count;
  stream.run("scale", [=, &stream] {
    cuda::launch(scaleKernel, cuda::blocksFor(count), cuda::kThreads, 0, stream,
                 x, y, factor, count);
  });
}

Iota::Iota(Device &, std::int64_t count, std::int64_t start)
    : Kernel(std::make_unique<IotaState>(count, start)) {
  checkShape("iota", {count});
}

void Iota::operator()(Stream &stream, float *y) const {
  const auto &iota = as<IotaState>(state);
  stream.run("iota", [&] {
    cuda::launch(iotaKernel, cuda::blocksFor(iota.count), cuda::kThreads, 0,
                 stream, iota.count, iota.start, y);
  });
}

Copy::Copy(Device &, std::size_t bytes)
    : Kernel(std::make_unique<CountState>(static_cast<std::int64_t>(bytes))) {}

void Copy::operator()(Stream &stream, const void *x, void *y) const {
  std::int64_t bytes = as<CountState>(state).count;
  if (x == y || bytes == 0)
    return;
  // By value: a comm stream that is a thread of the host runs this later.
  stream.run("copy", [=, &stream] {
    cuda::queue(stream, [&] {
      PARTITA_CHECK(cudaMemcpyAsync(y, x, static_cast<std::size_t>(bytes),
                                    cudaMemcpyDeviceToDevice,
                                    cuda::nativeStream(stream)));
    });
  });
}
