//===- Divisor.h - Division by multiplication -------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A GPU takes about a hundred instructions for a 64-bit division. The host
// therefore prepares a reciprocal, as in Granlund and Montgomery, "Division by
// Invariant Integers using Multiplication" (1994).
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_DIVISOR_H
#define PARTITA_KERNELS_CUDA_DIVISOR_H

#include "../Elements.h"

#include <cstdint>

namespace partita::kernels {

/// A size that kernels divide by. Dividends must not be negative.
class Divisor {
public:
  Divisor(std::int64_t value = 0) : value(value) {
    if (value < 1)
      return;
    while ((value - 1) >> shift > 0)
      ++shift;
    reciprocal = static_cast<std::uint64_t>(
        ((__uint128_t(1) << (63 + shift)) + value - 1) / value);
  }

  PARTITA_IN_KERNEL operator std::int64_t() const { return value; }

  PARTITA_IN_KERNEL friend std::int64_t operator/(std::int64_t n,
                                                  const Divisor &d) {
    auto high = static_cast<std::uint64_t>(
        __uint128_t(std::uint64_t(n) << 1) * d.reciprocal >> 64);
    return static_cast<std::int64_t>(high >> d.shift);
  }
  PARTITA_IN_KERNEL friend std::int64_t operator%(std::int64_t n,
                                                  const Divisor &d) {
    return n - n / d * d.value;
  }

private:
  std::int64_t value;
  /// The reciprocal is 2^(63 + shift) / value, rounded up.
  std::uint64_t reciprocal = 0, shift = 0;
};

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_DIVISOR_H
