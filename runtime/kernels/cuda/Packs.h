//===- Packs.h - Neighbouring elements of any type --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The element type is a run-time value: all threads take the same branch, and a
// kernel with several such tensors is compiled once.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_PACKS_H
#define PARTITA_KERNELS_CUDA_PACKS_H

#include "partita/cuda.h"

#include <cuda_bf16.h>
#include <cuda_fp16.h>
#include <initializer_list>

namespace partita::kernels {

/// What one access of a thread reads or writes.
template <int kCount, typename T = float>
struct alignas(kCount * sizeof(T)) Pack {
  T at[kCount];
};

/// Whether rows of this width that begin at these addresses are packs of four.
inline bool areFours(std::int64_t width,
                     std::initializer_list<const void *> tensors) {
  std::uintptr_t bits = 0;
  for (const void *tensor : tensors)
    bits |= reinterpret_cast<std::uintptr_t>(tensor);
  return width % 4 == 0 && bits % sizeof(Pack<4>) == 0;
}

/// Calls `launch(T(), count)`, where T is the element `type` and `count` is a
/// constant of 4 or 1. A kernel that knows both has no branch between its
/// loads, so that they are all on their way together.
template <typename Launch>
void withPacksOf(DType type, bool inFours, const Launch &launch) {
  auto withCount = [&](auto element) {
    if (inFours)
      launch(element, std::integral_constant<int, 4>());
    else
      launch(element, std::integral_constant<int, 1>());
  };
  if (type == DType::f32)
    withCount(float());
  else if (type == DType::bf16)
    withCount(__nv_bfloat16());
  else
    withCount(__half());
}

template <typename To, int kCount, typename From>
__device__ Pack<kCount, To> packAs(Pack<kCount, From> from) {
  Pack<kCount, To> to;
#pragma unroll
  for (int k = 0; k < kCount; ++k)
    to.at[k] = static_cast<To>(from.at[k]);
  return to;
}

/// A tensor of f32, bf16 or f16, or null.
class Packs {
public:
  __host__ __device__ Packs(const void *data, DType type = DType::f32)
      : data(const_cast<void *>(data)), type(type) {}

  __device__ explicit operator bool() const { return data != nullptr; }

  /// `offset` counts elements.
  template <int kCount>
  __device__ Pack<kCount> load(std::int64_t offset) const {
    if (type == DType::f32)
      return *at<kCount, float>(offset);
    if (type == DType::bf16)
      return packAs<float>(*at<kCount, __nv_bfloat16>(offset));
    return packAs<float>(*at<kCount, __half>(offset));
  }

  /// The same for a tensor that may begin at any element. `offset` is a
  /// multiple of `kCount`.
  template <int kCount>
  __device__ Pack<kCount> loadUnaligned(std::int64_t offset) const {
    if (reinterpret_cast<std::uintptr_t>(data) % sizeof(Pack<kCount>) == 0)
      return load<kCount>(offset);
    Pack<kCount> pack;
#pragma unroll
    for (int k = 0; k < kCount; ++k)
      pack.at[k] = load<1>(offset + k).at[0];
    return pack;
  }

  template <int kCount> struct Pair {
    Pack<kCount> first, second;
  };
  /// Does the same for this tensor and another. In the usual case of equal
  /// types, no branch makes the second load wait for the first.
  template <int kCount>
  __device__ Pair<kCount> loadWith(const Packs &other,
                                   std::int64_t offset) const {
    const std::uintptr_t addresses =
        reinterpret_cast<std::uintptr_t>(data) |
        reinterpret_cast<std::uintptr_t>(other.data);
    if (type != other.type || addresses % sizeof(Pack<kCount>) != 0)
      return {loadUnaligned<kCount>(offset),
              other.loadUnaligned<kCount>(offset)};
    auto both = [&](auto element) {
      using T = decltype(element);
      return Pair<kCount>{packAs<float>(*at<kCount, T>(offset)),
                          packAs<float>(*other.at<kCount, T>(offset))};
    };
    return type == DType::f32    ? both(float())
           : type == DType::bf16 ? both(__nv_bfloat16())
                                 : both(__half());
  }

  /// The pack, or `otherwise` in all places if the tensor is null.
  template <int kCount>
  __device__ Pack<kCount> load(std::int64_t offset, float otherwise) const {
    if (data)
      return load<kCount>(offset);
    Pack<kCount> pack;
#pragma unroll
    for (int k = 0; k < kCount; ++k)
      pack.at[k] = otherwise;
    return pack;
  }

  template <int kCount>
  __device__ void store(std::int64_t offset, Pack<kCount> pack) const {
    if (type == DType::f32)
      *at<kCount, float>(offset) = pack;
    else if (type == DType::bf16)
      *at<kCount, __nv_bfloat16>(offset) = packAs<__nv_bfloat16>(pack);
    else
      *at<kCount, __half>(offset) = packAs<__half>(pack);
  }

private:
  template <int kCount, typename T>
  __device__ Pack<kCount, T> *at(std::int64_t offset) const {
    return reinterpret_cast<Pack<kCount, T> *>(static_cast<T *>(data) + offset);
  }

  void *data;
  DType type;
};

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_PACKS_H
