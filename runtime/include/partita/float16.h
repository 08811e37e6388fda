//===- float16.h - IEEE half precision on the cpu ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_FLOAT16_H
#define PARTITA_FLOAT16_H

#include <cstdint>
#include <cstring>

namespace partita {

/// An element of DType::f16 on the cpu, which stores weights in it but computes
/// with floats. The conversion to float has no branches, so that loops over it
/// are vectorized.
struct float16 { // NOLINT(readability-identifier-naming)
  float16() = default;

  /// Rounds to nearest, ties to even. NaN stays NaN.
  explicit float16(float value) {
    std::uint32_t word = wordOf(value), magnitude = word & 0x7FFFFFFFu, half;
    if (magnitude >= wordOf(0x1p16f))
      half = magnitude > kInfinity ? 0x7E00u : 0x7C00u;
    else if (magnitude < wordOf(0x1p-14f))
      // The last place of 0.5 is that of a subnormal half.
      half = wordOf(floatOf(magnitude) + 0.5f) - wordOf(0.5f);
    else
      half = (magnitude - kBias + 0xFFFu + (magnitude >> 13 & 1u)) >> 13;
    bits = static_cast<std::uint16_t>(half | (word >> 16 & 0x8000u));
  }

  operator float() const { // NOLINT(google-explicit-constructor)
    std::uint32_t shifted = (bits & 0x7FFFu) << 13;
    // Each mask is all ones or 0.
    std::uint32_t isSubnormal = 0u - (shifted < 0x0400u << 13);
    std::uint32_t isSpecial = 0u - (shifted >= 0x7C00u << 13);
    std::uint32_t normal = (shifted + kBias) | (isSpecial & kInfinity);
    std::uint32_t subnormal =
        wordOf(floatOf(shifted + wordOf(0x1p-14f)) - 0x1p-14f);
    return floatOf((subnormal & isSubnormal) | (normal & ~isSubnormal) |
                   (bits & 0x8000u) << 16);
  }

  std::uint16_t bits;

private:
  static constexpr std::uint32_t kInfinity = 0x7F800000u;
  /// The difference between the exponent biases, in a float's exponent field.
  static constexpr std::uint32_t kBias = (127u - 15u) << 23;

  static std::uint32_t wordOf(float value) {
    std::uint32_t word;
    std::memcpy(&word, &value, sizeof(word));
    return word;
  }
  static float floatOf(std::uint32_t word) {
    float value;
    std::memcpy(&value, &word, sizeof(value));
    return value;
  }
};

} // namespace partita

#endif // PARTITA_FLOAT16_H
