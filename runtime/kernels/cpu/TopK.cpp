//===- TopK.cpp - The largest elements of rows ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A partial sort of the indices of each row, in O(n log k).
//
//===----------------------------------------------------------------------===//

#include "../Elements.h"
#include "KernelState.h"

#include <numeric>

using namespace partita;
using namespace partita::kernels;

namespace {

struct TopKState final : Kernel::State {
  TopKState(std::int64_t outer, std::int64_t axis, std::int64_t inner,
            std::int64_t k, bool smallest)
      : outer(outer), axis(axis), inner(inner), k(k), smallest(smallest) {
    checkTopK(outer, axis, inner, k);
    workspace = ThreadSpace::total(axis * sizeof(int));
  }
  std::int64_t outer, axis, inner, k;
  bool smallest;
};

template <typename T>
void run(const TopKState &s, Stream &stream, const T *x,
         std::int64_t *indices) {
  stream.run("top_k", [&s, x, indices] {
    if (s.k == 0)
      return;
    ThreadSpace space(s.axis * sizeof(int));
    parallelFor(s.outer * s.inner, s.axis,
                [&](std::int64_t begin, std::int64_t end, int thread) {
                  int *order = reinterpret_cast<int *>(space.of(thread));
                  for (std::int64_t row = begin; row < end; ++row) {
                    std::int64_t outer = row / s.inner, within = row % s.inner;
                    std::iota(order, order + s.axis, 0);
                    std::partial_sort(
                        order, order + s.k, order + s.axis,
                        TopOrder<T>{x + outer * s.axis * s.inner + within,
                                    s.inner, s.smallest});
                    for (std::int64_t i = 0; i < s.k; ++i)
                      indices[(outer * s.k + i) * s.inner + within] = order[i];
                  }
                });
  });
}

} // namespace

TopK::TopK(Device &, std::int64_t outer, std::int64_t axis, std::int64_t inner,
           std::int64_t k, bool smallest)
    : Kernel(reserved(
          std::make_unique<TopKState>(outer, axis, inner, k, smallest))) {}

void TopK::operator()(Stream &stream, const float *x,
                      std::int64_t *indices) const {
  run(as<TopKState>(state), stream, x, indices);
}

void TopK::operator()(Stream &stream, const std::int64_t *x,
                      std::int64_t *indices) const {
  run(as<TopKState>(state), stream, x, indices);
}
