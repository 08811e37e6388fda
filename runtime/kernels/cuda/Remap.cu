//===- Remap.cu - Constant sparse maps along an axis ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A thread computes neighbouring elements of one row of the result. The table
// has the transposed matrix too, so that gradients need no atomic sums.
//
//===----------------------------------------------------------------------===//

#include "../RemapRows.h"
#include "Divisor.h"
#include "KernelState.h"
#include "Packs.h"

using namespace partita;
using namespace partita::kernels;

namespace {

struct RemapState final : Kernel::State {
  RemapSizes sizes;
  DType type = DType::f32;
};

/// `packs` counts those of one row, and `count` those of the result.
template <int kCount>
__global__ void remapKernel(RemapRows map, DType type, Divisor rows,
                            Divisor packs, std::int64_t count, void *y) {
  for (std::int64_t i = cuda::firstIndex(); i < count;
       i += cuda::indexStride()) {
    std::int64_t line = i / packs, pack = i - line * packs;
    std::int64_t plane = line / rows, row = line - plane * rows;
    Pack<kCount> sum = {};
    for (std::int32_t e = map.offsets[row]; e < map.offsets[row + 1]; ++e) {
      std::int64_t index = map.table[e];
      RemapSource source = map.sourceOf(index);
      Pack<kCount> term =
          Packs(source.data, type)
              .load<kCount>(
                  ((plane * source.held + index - source.start) * packs +
                   pack) *
                      kCount,
                  /*otherwise=*/NAN);
      float weight = map.weightOf(e);
#pragma unroll
      for (int k = 0; k < kCount; ++k)
        sum.at[k] += weight * term.at[k];
    }
    Packs(y, type).store(i * kCount, sum);
  }
}

std::unique_ptr<Kernel::State> prepareRemap(const RemapSizes &sizes,
                                            DType type) {
  checkRemap(sizes, type, /*hasF16=*/true);
  auto state = std::make_unique<RemapState>();
  state->sizes = sizes;
  state->type = type;
  return state;
}

} // namespace

Remap::Remap(Device &, const RemapSizes &sizes, DType type)
    : Kernel(prepareRemap(sizes, type)) {}

void Remap::operator()(Stream &stream,
                       std::initializer_list<const void *> sources,
                       const std::int32_t *table, const float *weights,
                       void *y) const {
  const auto &remap = as<RemapState>(state);
  const RemapSizes &sizes = remap.sizes;
  RemapRows map(sizes, sources, table, weights);
  stream.run("remap", [&] {
    bool inFours = areFours(sizes.inner, sources) && areFours(sizes.inner, {y});
    std::int64_t packs = inFours ? sizes.inner / 4 : sizes.inner;
    std::int64_t count = sizes.outer * sizes.rows * packs;
    auto kernel = remapKernel<1>;
    if (inFours)
      kernel = remapKernel<4>;
    cuda::launch(kernel, cuda::blocksFor(count), cuda::kThreads, 0, stream, map,
                 remap.type, Divisor(sizes.rows), Divisor(packs), count, y);
  });
}
