//===- MixCodes.h - Differences in few bits ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each block has its largest magnitude as an f32, followed by its elements as
// signed integers on an even grid up to that. An element is thus off by at most
// half a step of the grid, which is what keeps errors that are fed back
// bounded. With 32 bits, the elements are floats and have no scale.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_MIXCODES_H
#define PARTITA_RUNTIME_IO_MIXCODES_H

#include <cstdint>

namespace partita {

/// So many elements share a scale.
constexpr std::int64_t kMixBlock = 128;

/// Returns the bytes of `count` elements in 4, 8, 16 or 32 bits, scales
/// included.
constexpr std::int64_t mixBytesOf(std::int64_t count, int bits) {
  std::int64_t scales = bits < 32 ? (count + kMixBlock - 1) / kMixBlock : 0;
  return scales * std::int64_t(sizeof(float)) + (count * bits + 7) / 8;
}

void encodeMix(const float *values, std::int64_t count, int bits,
               std::uint8_t *codes);
void decodeMix(const std::uint8_t *codes, std::int64_t count, int bits,
               float *values);

} // namespace partita

#endif // PARTITA_RUNTIME_IO_MIXCODES_H
