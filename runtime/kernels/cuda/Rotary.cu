//===- Rotary.cu - Rotary embedding ---------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "../FusedSizes.h"
#include "AxisMap.h"
#include "Divisor.h"
#include "KernelState.h"
#include "Packs.h"

using namespace partita;
using namespace partita::kernels;

namespace {

struct Turn {
  AxisMap angles;
  std::int64_t rows, width, offset, rotated;
  bool interleaved, transposed;
};

struct RotaryState final : Kernel::State {
  explicit RotaryState(const RotarySizes &sizes) : type(sizes.type) {
    RotaryPlan plan(sizes, /*hasF16=*/true);
    turn = {axisMap("rotary", plan.outer, plan.angleStrides),
            plan.rows,
            plan.width,
            sizes.offset,
            plan.rotated,
            sizes.interleaved,
            sizes.transposed};
  }
  Turn turn;
  DType type;
};

/// A row has `packs` threads. Each turns kCount pairs, only one if they are
/// interleaved, or copies kCount of the other features.
template <int kCount>
__global__ void rotaryKernel(Turn turn, Divisor packs, Packs x, Packs cos,
                             Packs sin, Packs y) {
  for (std::int64_t p = cuda::firstIndex(); p < turn.rows * packs;
       p += cuda::indexStride()) {
    std::int64_t r = p / packs, row = r * turn.width;
    std::int64_t pair = (p - r * packs) * kCount;
    if (std::int64_t other = pair - turn.rotated / 2; other >= 0) {
      other += row + (other < turn.offset ? 0 : turn.rotated);
      y.store(other, x.load<kCount>(other));
      continue;
    }
    row += turn.offset;
    std::int64_t angle = offsetOf(turn.angles, r);
    std::int64_t i = turn.interleaved ? 2 * pair : pair;
    std::int64_t j = i + (turn.interleaved ? 1 : turn.rotated / 2);
    Pack<kCount> a = x.load<kCount>(row + i), b = x.load<kCount>(row + j);
    Pack<kCount> first = cos.load<kCount>(angle + i);
    Pack<kCount> second = cos.load<kCount>(angle + j);
    Pack<kCount> ofB = sin.load<kCount>(angle + (turn.transposed ? j : i));
    Pack<kCount> ofA = sin.load<kCount>(angle + (turn.transposed ? i : j));
    float sign = turn.transposed ? -1.0f : 1.0f;
#pragma unroll
    for (int k = 0; k < kCount; ++k) {
      first.at[k] = a.at[k] * first.at[k] - sign * b.at[k] * ofB.at[k];
      second.at[k] = b.at[k] * second.at[k] + sign * a.at[k] * ofA.at[k];
    }
    y.store(row + i, first);
    y.store(row + j, second);
  }
}

} // namespace

Rotary::Rotary(Device &, const RotarySizes &sizes)
    : Kernel(std::make_unique<RotaryState>(sizes)) {}

void Rotary::operator()(Stream &stream, const void *x, const float *cos,
                        const float *sin, void *y) const {
  const auto &rotary = as<RotaryState>(state);
  const Turn &turn = rotary.turn;
  stream.run("rotary", [&] {
    bool fours = !turn.interleaved && turn.offset % 4 == 0 &&
                 turn.rotated % 8 == 0 &&
                 areFours(turn.width, {x, cos, sin, y});
    Divisor packs = (turn.width - turn.rotated / 2) / (fours ? 4 : 1);
    cuda::launch(fours ? rotaryKernel<4> : rotaryKernel<1>,
                 cuda::blocksFor(turn.rows * packs), cuda::kThreads, 0, stream,
                 turn, packs, Packs(x, rotary.type), Packs(cos), Packs(sin),
                 Packs(y, rotary.type));
  });
}
