//===- RoutedTiles.h - Static sizes for routed matmuls ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The host never learns how many rows an expert has. Each expert's rows are
// padded to whole tiles instead, and a batched matmul has as many tiles as the
// worst routing needs. The cost model includes this header, so it needs nothing
// of CUDA.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_KERNELS_CUDA_ROUTEDTILES_H
#define PARTITA_RUNTIME_KERNELS_CUDA_ROUTEDTILES_H

#include <algorithm>
#include <cstdint>

namespace partita::kernels {

struct RoutedTiles {
  /// No size may be 0. A row in the workspace has k factors and n floats.
  RoutedTiles(std::int64_t tokens, std::int64_t choices, std::int64_t experts,
              std::int64_t k, std::int64_t n, std::int64_t factorBytes) {
    std::int64_t tokenBytes = choices * (k * factorBytes + n * 4);
    chunks = (tokens * tokenBytes + kBytes - 1) / kBytes;
    chunkTokens = (tokens + chunks - 1) / chunks;
    chunks = (tokens + chunkTokens - 1) / chunkTokens;
    std::int64_t all = chunkTokens * choices;
    // Padding then adds at most half to the rows, unless experts have very few.
    while (rows < kMostRows && 4 * rows * experts <= all)
      rows *= 2;
    count = (all + std::min(experts, all) * (rows - 1)) / rows;
    gradientBatch = std::clamp<std::int64_t>(kBytes / (4 * k * n), 1, count);
  }

  /// What the sorted rows of a chunk take without their padding, and the most
  /// that the spare matrices of a gradient take.
  static constexpr std::int64_t kBytes = std::int64_t(256) << 20;
  static constexpr std::int64_t kMostRows = 512;

  /// The tokens are taken in chunks, which bounds the workspace.
  std::int64_t chunks, chunkTokens;
  /// The rows of a tile, and the tiles that hold a chunk under any routing.
  std::int64_t rows = 16, count;
  /// The tiles of one call for the gradient of the weights.
  std::int64_t gradientBatch;
};

} // namespace partita::kernels

#endif // PARTITA_RUNTIME_KERNELS_CUDA_ROUTEDTILES_H
