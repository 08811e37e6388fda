//===- Dequantize.cu - Weights from NF4 codes -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "../Sizes.h"
#include "KernelState.h"
#include "Packs.h"
#include "partita/nf4.h"

#include <algorithm>

using namespace partita;
using namespace partita::kernels;

namespace {

constexpr int kLevels = 16;

struct Levels {
  float of[kLevels];
};

struct DequantizeState final : Kernel::State {
  DequantizeState(std::int64_t blocks, DType scales, DType result)
      : blocks(blocks), scales(scales), result(result) {
    checkShape("dequantize", {blocks, kNf4Block});
    std::copy_n(kNf4Levels, kLevels, levels.of);
  }
  std::int64_t blocks;
  DType scales, result;
  Levels levels{};
};

/// A thread decodes two bytes at a time. Each level has a bank of shared memory
/// to itself, so the look-ups of a warp never conflict.
__global__ void dequantizeKernel(Levels levels, std::int64_t fours,
                                 const std::int8_t *codes, Packs scales,
                                 Packs y) {
  __shared__ float table[kLevels];
  if (threadIdx.x == 0) {
#pragma unroll
    for (int k = 0; k < kLevels; ++k)
      table[k] = levels.of[k];
  }
  __syncthreads();
  for (std::int64_t i = cuda::firstIndex(); i < fours;
       i += cuda::indexStride()) {
    auto bytes = reinterpret_cast<const Pack<2, std::uint8_t> *>(codes)[i];
    float scale = scales.load<1>(i / (kNf4Block / 4)).at[0];
    Pack<4> four;
#pragma unroll
    for (int k = 0; k < 2; ++k) {
      four.at[2 * k] = table[bytes.at[k] >> 4] * scale;
      four.at[2 * k + 1] = table[bytes.at[k] & 15] * scale;
    }
    y.store(4 * i, four);
  }
}

} // namespace

Dequantize::Dequantize(Device &, std::int64_t blocks, DType scales,
                       DType result)
    : Kernel(std::make_unique<DequantizeState>(blocks, scales, result)) {}

void Dequantize::operator()(Stream &stream, const std::int8_t *codes,
                            const void *scales, void *y) const {
  const auto &s = as<DequantizeState>(state);
  std::int64_t fours = s.blocks * kNf4Block / 4;
  if (fours > 0 && !areFours(kNf4Block, {codes, y}))
    refuse("dequantize", "codes and result must be aligned to 16 bytes");
  stream.run("dequantize", [&] {
    cuda::launch(dequantizeKernel, cuda::blocksFor(fours), cuda::kThreads, 0,
                 stream, s.levels, fours, codes, Packs(scales, s.scales),
                 Packs(y, s.result));
  });
}
