//===- quantized.h - Moments in eight bits ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The format of bitsandbytes (Dettmers et al., ICLR 2022). A block of elements
// has one scale, its largest magnitude, and each element the number of one of
// 256 ascending levels. These are 0, 1, and the midpoints of the equal parts of
// seven decades, each of which has twice as many parts as the one below it.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_QUANTIZED_H
#define PARTITA_QUANTIZED_H

#include "partita/philox.h"

#include <cstdint>

namespace partita {

/// The number of elements that share a scale.
inline constexpr int kMomentBlock = 256;

/// Converts between codes and multiples of the scale. It computes the levels,
/// because a search in a table is neither vectorized nor coalesced.
template <bool kIsSigned> class MomentCode {
public:
  PARTITA_HOST_DEVICE static float decode(int code) {
    int level = (code < kZero ? kZero - code : code - kZero) + kFewest - 1;
    Decade own = find([&](Decade each) { return float(level) >= each.parts; });
    float value = own.begin + (float(level) - own.parts + 0.5f) * own.width;
    value = code == kZero ? kLeast : value;
    value = code == kOne ? 1.0f : value;
    return code < kZero ? -value : value;
  }

  /// Returns the code of the level that is nearest to `value`.
  PARTITA_HOST_DEVICE static int encode(float value) {
    float size = value < 0 ? -value : value;
    // The parts of a decade are five times as wide as those before them.
    Decade own = find(
        [&](Decade each) { return size > each.begin + 0.2f * each.width; });
    float part = (size - own.begin) / own.width;
    part = part < own.parts - 1 ? part : own.parts - 1;
    int level = int(own.parts) + int(part > 0 ? part : 0.0f) - kFewest + 1;
    level = size > (own.begin + own.width / 2) / 2 ? level : 0;
    int code = value < 0 ? kZero - (kIsSigned ? level : 0) : kZero + level;
    return value > 1 - own.width / 4 ? kOne : code;
  }

private:
  static constexpr int kZero = kIsSigned ? 127 : 0, kOne = 255;
  /// Updates divide by the unsigned moment. So its code for 0 is read as about
  /// the largest number that rounds to it, which errs towards a shorter step.
  static constexpr float kLeast = kIsSigned ? 0.0f : 1.5e-7f;
  /// The parts of the lowest decade.
  static constexpr int kFewest = kIsSigned ? 1 : 2;

  struct Decade {
    float begin, parts, width;
  };

  /// Returns the highest decade that `isReached`, or else the lowest.
  template <typename Test>
  PARTITA_HOST_DEVICE static Decade find(Test isReached) {
    Decade found{1e-7f, kFewest, 9e-7f / kFewest};
    auto consider = [&](float begin, float parts) {
      Decade next{begin, parts, 9 * begin / parts};
      bool takes = isReached(next);
      found.begin = takes ? next.begin : found.begin;
      found.parts = takes ? next.parts : found.parts;
      found.width = takes ? next.width : found.width;
    };
    consider(1e-6f, 2 * kFewest);
    consider(1e-5f, 4 * kFewest);
    consider(1e-4f, 8 * kFewest);
    consider(1e-3f, 16 * kFewest);
    consider(1e-2f, 32 * kFewest);
    consider(1e-1f, 64 * kFewest);
    return found;
  }
};

} // namespace partita

#endif // PARTITA_QUANTIZED_H
