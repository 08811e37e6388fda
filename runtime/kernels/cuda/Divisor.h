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
template <typename Int, typename Wide> class BasicDivisor {
  using Bits = std::make_unsigned_t<Int>;
  static constexpr int kBits = 8 * sizeof(Int);

public:
  BasicDivisor(Int value = 0) : value(value) {
    if (value < 1)
      return;
    while ((value - 1) >> shift > 0)
      ++shift;
    reciprocal = Bits(((Wide(1) << (kBits - 1 + shift)) + value - 1) / value);
  }

  PARTITA_IN_KERNEL operator Int() const { return value; }

  PARTITA_IN_KERNEL friend Int operator/(Int n, const BasicDivisor &d) {
    return Int(Bits(Wide(Bits(n) << 1) * d.reciprocal >> kBits) >> d.shift);
  }
  PARTITA_IN_KERNEL friend Int operator%(Int n, const BasicDivisor &d) {
    return n - n / d * d.value;
  }

private:
  Int value;
  /// The reciprocal is 2^(kBits - 1 + shift) / value, rounded up.
  Bits reciprocal = 0, shift = 0;
};

using Divisor = BasicDivisor<std::int64_t, __uint128_t>;
/// This one divides in three instructions.
using ShortDivisor = BasicDivisor<int, std::uint64_t>;

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_DIVISOR_H
