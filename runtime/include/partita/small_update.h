//===- small_update.h - Updates of state in fewer bits ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// An emitted program has the optimizer's formula for one element in f32. This
// header loads and stores the operands around it, on both targets. Tensors and
// shards begin at whole blocks of their bucket, which ends with a whole block.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_SMALL_UPDATE_H
#define PARTITA_SMALL_UPDATE_H

#include "partita/bucket_members.h"
#include "partita/guard.h"
#include "partita/quantized.h"
#include "partita/rounding.h"

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <vector>

#ifdef __CUDACC__
#include "partita/cuda.h"
#define PARTITA_IN_UPDATE __device__ inline
#define PARTITA_ALL_LANES _Pragma("unroll")
#else
#define PARTITA_IN_UPDATE __attribute__((always_inline, flatten)) inline
#define PARTITA_ALL_LANES
#endif

namespace partita::update {

/// The elements that a thread takes at once. A block is thus the work of one
/// warp on a GPU, and of one thread on a CPU.
#ifdef __CUDACC__
inline constexpr int kLanes = kMomentBlock / 32;
#else
inline constexpr int kLanes = kMomentBlock;
#endif

template <typename T> struct alignas(sizeof(T) == 1 ? 8 : 16) Lanes {
  T at[kLanes];
};

/// Elements of one tensor that a rank updates.
struct Span {
  /// The first of them in the operands and in the tile, and their number.
  std::int64_t offset, first, count;
  RoundingNoise noise;
  GlobalIndex index;
};

/// The elements that a thread is working on.
struct Place {
  /// The first of them in the operands.
  std::int64_t offset;
  /// The lanes from this one on are padding.
  int count;
  bool isSkipped;
  RoundingNoise noise;
  Lanes<std::uint32_t> global;
};

//===----------------------------------------------------------------------===//
// Formats
//===----------------------------------------------------------------------===//

/// An operand that is rounded to nearest, if at all.
template <typename T> struct Plain {
  PARTITA_IN_UPDATE void load(const Place &place, Lanes<float> &x) const {
    x = *reinterpret_cast<const Lanes<float> *>(data + place.offset);
  }

  PARTITA_IN_UPDATE void store(const Place &place, const Lanes<float> &x,
                               int /*draw*/) const {
    Lanes<T> stored;
    PARTITA_ALL_LANES
    for (int i = 0; i < kLanes; ++i)
      stored.at[i] = static_cast<T>(x.at[i]);
    *reinterpret_cast<Lanes<T> *>(data + place.offset) = stored;
  }

  T *data;
};

/// An operand of bf16 that is rounded stochastically.
template <typename T> struct Rounded {
  using Bits = Lanes<std::uint16_t>;

  PARTITA_IN_UPDATE void load(const Place &place, Lanes<float> &x) const {
    const Bits bits = *reinterpret_cast<const Bits *>(data + place.offset);
    PARTITA_ALL_LANES
    for (int i = 0; i < kLanes; ++i)
      x.at[i] = widenBf16(bits.at[i]);
  }

  PARTITA_IN_UPDATE void store(const Place &place, const Lanes<float> &x,
                               int draw) const {
    Bits bits;
    PARTITA_ALL_LANES
    for (int i = 0; i < kLanes; ++i)
      bits.at[i] = roundToBf16(x.at[i], place.noise(place.global.at[i], draw));
    *reinterpret_cast<Bits *>(data + place.offset) = bits;
  }

  T *data;
};

/// Returns the largest magnitude in the block.
PARTITA_IN_UPDATE float scaleOf(const Lanes<float> &x) {
  // Magnitudes are ordered as their bits, whose maximum can be vectorized.
  std::int32_t largest = 0;
  PARTITA_ALL_LANES
  for (float value : x.at) {
    std::int32_t bits = 0;
    std::memcpy(&bits, &value, sizeof(bits));
    bits &= INT32_MAX;
    largest = bits > largest ? bits : largest;
  }
#ifdef __CUDACC__
  for (int distance = 16; distance > 0; distance /= 2) {
    std::int32_t other = __shfl_xor_sync(0xFFFFFFFFu, largest, distance);
    largest = other > largest ? other : largest;
  }
#endif
  float scale = 0;
  std::memcpy(&scale, &largest, sizeof(scale));
  return scale;
}

/// Returns the next code towards 0 if `value` has decayed but rounds back to
/// its old level. The small levels lie so far apart that a first moment would
/// stay on one, and move its weight in every step without any gradient.
PARTITA_IN_UPDATE int keepDecaying(int code, int oldCode, float value,
                                   float scale) {
  constexpr float kDecayed = 0.96f, kSmall = 0.01f;
  float level = MomentCode<true>::decode(code);
  float limit =
      blend(level * level < kSmall * kSmall, kDecayed * level * scale, 0.0f);
  int down = int(limit > 0) & int(value < limit);
  int up = int(limit < 0) & int(value > limit);
  return code == oldCode ? code - down + up : code;
}

/// A moment in the format of partita/quantized.h.
template <bool kIsSigned> struct Quantized {
  using Codes = Lanes<std::uint8_t>;

  PARTITA_IN_UPDATE void load(const Place &place, Lanes<float> &x) const {
    const Codes codes = *reinterpret_cast<const Codes *>(data + place.offset);
    float scale = scales[place.offset / kMomentBlock];
    // No checkpoint restores the codes of the padding.
    PARTITA_ALL_LANES
    for (int i = 0; i < kLanes; ++i)
      x.at[i] = blend(i < place.count,
                      MomentCode<kIsSigned>::decode(codes.at[i]) * scale, 0.0f);
  }

  PARTITA_IN_UPDATE void store(const Place &place, const Lanes<float> &x,
                               int /*draw*/) const {
    // There is no code for -1, so encoding a block again may change it.
    if (place.isSkipped)
      return;
    float oldScale = scales[place.offset / kMomentBlock];
    float scale = scaleOf(x), divisor = scale > 0 ? scale : 1.0f;
    Codes codes = *reinterpret_cast<const Codes *>(data + place.offset);
    PARTITA_ALL_LANES
    for (int i = 0; i < kLanes; ++i) {
      int code = MomentCode<kIsSigned>::encode(x.at[i] / divisor);
      if constexpr (kIsSigned)
        code = keepDecaying(code, codes.at[i], x.at[i],
                            oldScale < scale ? oldScale : scale);
      codes.at[i] = std::uint8_t(code);
    }
    *reinterpret_cast<Codes *>(data + place.offset) = codes;
    if (place.offset % kMomentBlock == 0)
      scales[place.offset / kMomentBlock] = scale;
  }

  std::int8_t *data;
  float *scales;
};

/// Parameters of f32 that have a 16-bit copy.
template <typename Half> struct Copied : Plain<float> {
  PARTITA_IN_UPDATE void store(const Place &place, const Lanes<float> &x,
                               int draw) const {
    Plain<float>::store(place, x, draw);
    Plain<Half>{copy}.store(place, x, draw);
  }

  Half *copy;
};

//===----------------------------------------------------------------------===//
// The update
//===----------------------------------------------------------------------===//

/// Leaves the gradients as they are.
inline constexpr const float *kNoFactor = nullptr;

/// Sets the global indices of the elements of a tile from `first` on.
PARTITA_IN_UPDATE void locate(const GlobalIndex &index, std::uint32_t first,
                              Lanes<std::uint32_t> &global) {
  PARTITA_ALL_LANES
  for (int i = 0; i < kLanes; ++i)
    global.at[i] = index.start + first + i;
  PARTITA_ALL_LANES
  for (auto cut : index.cuts) {
    if (cut.gap == 0)
      continue;
    std::uint32_t skipped = first / cut.run * cut.gap, inRun = first % cut.run;
    PARTITA_ALL_LANES
    for (std::uint32_t &each : global.at) {
      each += skipped;
      if (++inRun == cut.run) {
        inRun = 0;
        skipped += cut.gap;
      }
    }
  }
}

/// Updates the lanes that begin `at` an element of `span`.
template <typename Formula, typename Gradient, typename Weight,
          typename... States>
PARTITA_IN_UPDATE void updateLanes(std::int64_t at, const Span &span,
                                   Formula formula, const float *factor,
                                   UpdateGuard guard, Gradient gradient,
                                   Weight weight, States... states) {
  const float k = factor ? *factor : 1.0f;
  std::int64_t left = span.count - at;
  Place place{span.offset + at,
              int(left < kLanes ? left : kLanes),
              !(k > 0),
              span.noise,
              {}};
  if constexpr (sizeof(*weight.data) == 2)
    locate(span.index, std::uint32_t(span.first + at), place.global);

  Lanes<float> g, x[1 + sizeof...(States)];
  int tensor = 0;
  gradient.load(place, g);
  weight.load(place, x[tensor]);
  (states.load(place, x[++tensor]), ...);

  int bad = 0;
  PARTITA_ALL_LANES
  for (int i = 0; i < kLanes; ++i)
    bad |= int(formula(x, i, g.at[i], k));
  if (bad != 0)
    noteBadLine(guard,
                reinterpret_cast<const float *>(weight.data + place.offset), 0);

  tensor = 0;
  weight.store(place, x[tensor], tensor);
  ((++tensor, states.store(place, x[tensor], tensor)), ...);
}

#ifdef __CUDACC__
template <typename... Operands>
__global__ void updateKernel(std::int64_t threads, Span span,
                             Operands... operands) {
#pragma unroll 1
  for (std::int64_t i = cuda::firstIndex(); i < threads;
       i += cuda::indexStride())
    updateLanes(i * kLanes, span, operands...);
}
#endif

template <typename... Operands>
void updateSpan([[maybe_unused]] Stream &stream, const Span &span,
                Operands... operands) {
  std::int64_t blocks = (span.count + kMomentBlock - 1) / kMomentBlock;
#ifdef __CUDACC__
  std::int64_t threads = blocks * (kMomentBlock / kLanes);
  cuda::launch(updateKernel<Operands...>, cuda::blocksFor(threads),
               cuda::kThreads, 0, stream, threads, span, operands...);
#else
  [[maybe_unused]] constexpr std::int64_t kWorthThreads = 128;
#pragma omp parallel for if (blocks >= kWorthThreads)
  for (std::int64_t i = 0; i < blocks; ++i)
    updateLanes(i * kLanes, span, operands...);
#endif
}

/// Updates `count` elements of a bucket, tensor by tensor. The `operands` are
/// those of `updateLanes` from the formula on.
template <typename... Operands>
void run(Stream &stream, const char *name, std::int64_t count, BucketPart part,
         Operands... operands) {
  stream.run(name, [=, &stream] {
    auto updateMember = [&](const BucketMember &member) {
      std::int64_t begin = std::max(member.offset, part.begin);
      std::int64_t end =
          std::min(member.offset + member.count, part.begin + count);
      if (begin < end)
        updateSpan(stream,
                   {begin - part.begin, begin - member.offset, end - begin,
                    RoundingNoise(part.seed, part.step, member.key),
                    member.index},
                   operands...);
    };
    if (!part.members)
      return updateMember({0, count - count % kMomentBlock});
    for (const BucketMember &member : *part.members)
      updateMember(member);
  });
}

} // namespace partita::update

#undef PARTITA_IN_UPDATE
#undef PARTITA_ALL_LANES

#endif // PARTITA_SMALL_UPDATE_H
