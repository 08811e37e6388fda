//===- rounding.h - Stochastic rounding to bf16 -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Rounded to nearest, a change of less than 2^-9 of a bf16 number is lost every
// time. Stochastic rounding keeps it on average (Gupta et al., ICML 2015).
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_ROUNDING_H
#define PARTITA_ROUNDING_H

#include "partita/philox.h"

#include <cstdint>
#include <cstring>

namespace partita {

PARTITA_HOST_DEVICE inline float widenBf16(std::uint16_t bits) {
  std::uint32_t word = std::uint32_t(bits) << 16;
  float value = 0;
  std::memcpy(&value, &word, sizeof(value));
  return value;
}

/// Returns the bits of one of the two bf16 numbers around `value`. Over all
/// values of `noise`, their mean is `value`.
PARTITA_HOST_DEVICE inline std::uint16_t roundToBf16(float value,
                                                     std::uint32_t noise) {
  std::uint32_t word = 0;
  std::memcpy(&word, &value, sizeof(word));
  // The noise could carry a NaN into the sign.
  bool isNaN = std::int32_t(word & 0x7FFFFFFFu) > 0x7F800000;
  return std::uint16_t((isNaN ? word | 0x400000u : word + (noise >> 16)) >> 16);
}

/// The random numbers for one tensor in one step. Philox makes the key, and a
/// hash spreads it over the elements, since a Philox for each of them would
/// take longer than their memory traffic.
class RoundingNoise {
public:
  RoundingNoise(std::uint64_t seed, std::int64_t step, std::uint64_t tensor) {
    constexpr std::uint32_t kPurpose = 0x526F756E;
    Random4 key = philox(seed, kPurpose, tensor, std::uint64_t(step));
    inner = key.word[0];
    outer = key.word[1];
  }

  /// An element has a number for each `draw`.
  PARTITA_HOST_DEVICE std::uint32_t operator()(std::uint32_t index,
                                               std::uint32_t draw = 0) const {
    return mix(mix(index ^ inner) + outer + draw * 0x9E3779B9u);
  }

private:
  /// The finalizer of MurmurHash3.
  PARTITA_HOST_DEVICE static std::uint32_t mix(std::uint32_t x) {
    x = (x ^ x >> 16) * 0x85EBCA6Bu;
    x = (x ^ x >> 13) * 0xC2B2AE35u;
    return x ^ x >> 16;
  }

  std::uint32_t inner, outer;
};

} // namespace partita

#endif // PARTITA_ROUNDING_H
