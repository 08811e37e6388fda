//===- Dequantize.cpp - Weights from NF4 codes ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "../Sizes.h"
#include "KernelState.h"
#include "partita/float16.h"
#include "partita/nf4.h"

#include <array>

using namespace partita;
using namespace partita::kernels;

namespace {

struct DequantizeState final : Kernel::State {
  DequantizeState(std::int64_t blocks, DType scales, DType result)
      : blocks(blocks), scales(scales), result(result) {
    checkShape("dequantize", {blocks, kNf4Block});
    if (result != DType::f32 && result != DType::bf16)
      refuse("dequantize", std::string("found a result of ") + nameOf(result) +
                               ", expected f32 or bf16");
    for (std::size_t byte = 0; byte < pairs.size(); ++byte)
      pairs[byte] = {kNf4Levels[byte >> 4], kNf4Levels[byte & 15]};
  }

  float scaleOf(const void *all, std::int64_t block) const {
    if (scales == DType::bf16)
      return static_cast<const bfloat16 *>(all)[block];
    if (scales == DType::f16)
      return static_cast<const float16 *>(all)[block];
    return static_cast<const float *>(all)[block];
  }

  std::int64_t blocks;
  DType scales, result;
  /// The two levels that each byte stands for.
  std::array<std::array<float, 2>, 256> pairs{};
};

/// Levels are looked up for several blocks before any is scaled: a vector that
/// is loaded right after its lanes were stored would stall.
template <typename Element>
void decode(const DequantizeState &s, const std::int8_t *codes,
            const void *scales, Element *y, std::int64_t begin,
            std::int64_t end) {
  constexpr std::int64_t kBlocks = 8;
  alignas(64) float levels[kBlocks * kNf4Block];
  for (std::int64_t first = begin; first < end; first += kBlocks) {
    std::int64_t count = std::min(kBlocks, end - first);
    const std::int8_t *bytes = codes + first * kNf4Block / 2;
    for (std::int64_t i = 0; i < count * kNf4Block / 2; ++i)
      std::memcpy(levels + 2 * i,
                  s.pairs[static_cast<std::uint8_t>(bytes[i])].data(),
                  2 * sizeof(float));
    for (std::int64_t block = 0; block < count; ++block) {
      float scale = s.scaleOf(scales, first + block);
      Element *out = y + (first + block) * kNf4Block;
#pragma omp simd
      for (std::int64_t i = 0; i < kNf4Block; ++i)
        out[i] = Element(levels[block * kNf4Block + i] * scale);
    }
  }
}

} // namespace

Dequantize::Dequantize(Device &, std::int64_t blocks, DType scales,
                       DType result)
    : Kernel(std::make_unique<DequantizeState>(blocks, scales, result)) {}

void Dequantize::operator()(Stream &stream, const std::int8_t *codes,
                            const void *scales, void *y) const {
  const auto &s = as<DequantizeState>(state);
  stream.run("dequantize", [&s, codes, scales, y] {
    parallelFor(
        s.blocks, kNf4Block, [&](std::int64_t begin, std::int64_t end, int) {
          if (s.result == DType::bf16)
            decode(s, codes, scales, static_cast<bfloat16 *>(y), begin, end);
          else
            decode(s, codes, scales, static_cast<float *>(y), begin, end);
        });
  });
}
