//===- mma.h - Warp matrix functions, emulated ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each lane sums half a row of the result. CUDA leaves the layout of fragments
// open, so kernels must not look at their elements.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_EMULATION_MMA_H
#define PARTITA_TEST_EMULATION_MMA_H

#include "cuda_runtime.h"

#include <type_traits>

namespace emulation {

/// Waits for all lanes, and faults unless they name the same aligned matrix.
void meetAtMatrix(const char *call, const void *matrix, std::size_t rowBytes);
/// Counts one lane's share of a product of fragments.
void noteFragmentProduct();
/// Returns how many products of fragments all warps have computed.
std::int64_t fragmentProducts();

} // namespace emulation

#ifdef __CUDACC__

// NOLINTBEGIN(readability-identifier-naming)
namespace nvcuda::wmma {

struct matrix_a;
struct matrix_b;
struct accumulator;
struct row_major;
struct col_major;
enum layout_t { mem_row_major };

template <typename Use, int m, int n, int k, typename T, typename Layout = void>
struct fragment {
  static_assert(m == 16 && n == 16 && k == 16, "only this shape is emulated");
  static constexpr int kRows = std::is_same_v<Use, matrix_b> ? k : 1;
  static constexpr int kColumns = std::is_same_v<Use, matrix_a> ? k : n / 2;

  /// These two return where the lane's part of the matrix begins.
  static unsigned top() { return kRows == 1 ? threadIdx.x % warpSize / 2 : 0; }
  static unsigned left() {
    return kColumns == k ? 0 : threadIdx.x % 2 * kColumns;
  }

  float ofLane[kRows][kColumns];
};

using Sums = fragment<accumulator, 16, 16, 16, float>;

inline void fill_fragment(Sums &sums, float value) {
  for (float &sum : sums.ofLane[0])
    sum = value;
}

template <typename Use, typename T, typename Layout>
void load_matrix_sync(fragment<Use, 16, 16, 16, T, Layout> &to, const T *from,
                      unsigned pitch) {
  emulation::meetAtMatrix("load_matrix_sync", from, pitch * sizeof(T));
  for (unsigned i = 0; i < to.kRows; ++i)
    for (unsigned j = 0; j < to.kColumns; ++j) {
      const unsigned row = to.top() + i, column = to.left() + j;
      to.ofLane[i][j] =
          from[std::is_same_v<Layout, row_major> ? row * pitch + column
                                                 : column * pitch + row];
    }
}

template <typename A, typename B>
void mma_sync(Sums &to, const A &a, const B &b, const Sums &sums) {
  emulation::noteFragmentProduct();
  to = sums;
  for (int k = 0; k < B::kRows; ++k)
    for (int j = 0; j < B::kColumns; ++j)
      to.ofLane[0][j] += a.ofLane[0][k] * b.ofLane[k][j];
}

inline void store_matrix_sync(float *to, const Sums &sums, unsigned pitch,
                              layout_t) {
  emulation::meetAtMatrix("store_matrix_sync", to, pitch * sizeof(float));
  for (unsigned j = 0; j < Sums::kColumns; ++j)
    to[Sums::top() * pitch + Sums::left() + j] = sums.ofLane[0][j];
}

} // namespace nvcuda::wmma
// NOLINTEND(readability-identifier-naming)

#endif // __CUDACC__

#endif // PARTITA_TEST_EMULATION_MMA_H
