//===- MixCodes.cpp - Differences in few bits -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/MixCodes.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <limits>

using namespace partita;

namespace {

using Levels = std::array<std::int16_t, kMixBlock>;

float highestLevel(int bits) { return float((1 << (bits - 1)) - 1); }

/// Comparing the bits as integers vectorizes, and keeps a NaN.
float largestMagnitude(const float *values, std::int64_t count) {
  std::int32_t most = 0;
  for (std::int64_t i = 0; i < count; ++i) {
    std::int32_t word = 0;
    std::memcpy(&word, values + i, sizeof(word));
    most = std::max(most, word & 0x7FFFFFFF);
  }
  float magnitude = 0;
  std::memcpy(&magnitude, &most, sizeof(magnitude));
  return magnitude;
}

void pack(const Levels &levels, std::int64_t count, int bits,
          std::uint8_t *codes) {
  if (bits == 16)
    std::memcpy(codes, levels.data(), count * sizeof(levels[0]));
  else if (bits == 8)
    for (std::int64_t i = 0; i < count; ++i)
      codes[i] = std::uint8_t(levels[i]);
  else
    for (std::int64_t i = 0; i < (count + 1) / 2; ++i)
      codes[i] =
          std::uint8_t((levels[2 * i] + 8) | (levels[2 * i + 1] + 8) << 4);
}

void unpack(const std::uint8_t *codes, std::int64_t count, int bits,
            Levels &levels) {
  if (bits == 16)
    std::memcpy(levels.data(), codes, count * sizeof(levels[0]));
  else if (bits == 8)
    for (std::int64_t i = 0; i < count; ++i)
      levels[i] = std::int16_t((codes[i] ^ 128) - 128);
  else
    for (std::int64_t i = 0; i < (count + 1) / 2; ++i) {
      levels[2 * i] = std::int16_t((codes[i] & 15) - 8);
      levels[2 * i + 1] = std::int16_t((codes[i] >> 4) - 8);
    }
}

} // namespace

void partita::encodeMix(const float *values, std::int64_t count, int bits,
                        std::uint8_t *codes) {
  if (bits == 32) {
    std::copy_n(reinterpret_cast<const std::uint8_t *>(values),
                mixBytesOf(count, bits), codes);
    return;
  }
  // Adding this and taking it away again rounds to the nearest integer.
  constexpr float kRounding = 3 << 22;
  for (std::int64_t begin = 0; begin < count; begin += kMixBlock) {
    std::int64_t size = std::min(kMixBlock, count - begin);
    float scale = largestMagnitude(values + begin, size);
    Levels levels{};
    // A scale that is not finite makes the whole block NaN when it is decoded.
    if (scale > 0 && scale <= std::numeric_limits<float>::max())
      for (std::int64_t i = 0; i < size; ++i)
        levels[i] =
            std::int16_t(values[begin + i] / scale * highestLevel(bits) +
                         kRounding - kRounding);
    std::memcpy(codes, &scale, sizeof(scale));
    pack(levels, size, bits, codes + sizeof(scale));
    codes += mixBytesOf(size, bits);
  }
}

void partita::decodeMix(const std::uint8_t *codes, std::int64_t count, int bits,
                        float *values) {
  if (bits == 32) {
    std::copy_n(codes, mixBytesOf(count, bits),
                reinterpret_cast<std::uint8_t *>(values));
    return;
  }
  for (std::int64_t begin = 0; begin < count; begin += kMixBlock) {
    std::int64_t size = std::min(kMixBlock, count - begin);
    float step = 0;
    std::memcpy(&step, codes, sizeof(step));
    step /= highestLevel(bits);
    Levels levels;
    unpack(codes + sizeof(step), size, bits, levels);
    for (std::int64_t i = 0; i < size; ++i)
      values[begin + i] = float(levels[i]) * step;
    codes += mixBytesOf(size, bits);
  }
}
