//===- ChunkSteps.h - The steps of chunked linear attention -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// ChunkedScan.h states the algorithm in these steps. A target runs Multiply and
// Transfer in its own way. The others are loops that both targets share, over a
// `Memory` that gets and sets floats, and loads and stores its `Lanes`.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_KERNELS_CHUNKSTEPS_H
#define PARTITA_RUNTIME_KERNELS_CHUNKSTEPS_H

#include <cmath>
#include <cstdint>

#ifdef __CUDACC__
#include <cuda_runtime.h>
#define PARTITA_ON_BOTH __host__ __device__
#define PARTITA_ON_DEVICE __device__
#else
#define PARTITA_ON_BOTH
#define PARTITA_ON_DEVICE
#endif

namespace partita::kernels::chunked {

/// The tokens of a chunk, and those of a segment, whose first state is saved.
constexpr int kChunk = 64;
constexpr std::int64_t kSegment = 512;

/// The target knows which of the 16-bit types `half` is.
enum class Precision { f32, half };

/// A batch of dense matrices in the workspace, ordered by chunk and then head.
/// A default one stands for an operand that is left out.
struct Matrices {
  std::int64_t offset = 0;
  int count = 0, rows = 0, columns = 0;
  Precision type = Precision::f32;

  PARTITA_ON_BOTH explicit operator bool() const { return columns > 0; }
  PARTITA_ON_BOTH int size() const { return rows * columns; }
  PARTITA_ON_BOTH std::int64_t index(int matrix, int element) const {
    return std::int64_t(matrix) * size() + element;
  }
  std::int64_t bytes() const {
    return index(count, 0) * (type == Precision::f32 ? 4 : 2);
  }
};

template <typename... All> std::int64_t bytesOf(const All &...matrices) {
  return (matrices.bytes() + ...);
}

/// A batched library matmul.
struct Multiply {
  Matrices y, a, b;
  bool transA, transB, adds;
  float alpha;

  int depth() const { return transA ? a.rows : a.columns; }
  std::int64_t bytes() const {
    return bytesOf(a, b, y) + (adds ? y.bytes() : 0);
  }
};

/// Copies between matrices and a tensor [samples, length, heads, columns]. What
/// the matrices hold beyond the tensor is loaded as 0, and is not stored.
struct Transfer {
  const void *tensor;
  Precision type;
  std::int64_t length;
  int heads, columns;
  /// Each chunk has `perChunk` matrices. Heads are counted across the samples.
  int firstHead, perChunk;
  std::int64_t firstRow;
  int rows;
  Matrices matrices;
  bool transposes = false, stores = false;

  /// Where the rows of one matrix lie in the tensor, in elements.
  struct Window {
    std::int64_t offset, stride;
    int rows;
  };
  PARTITA_ON_BOTH Window windowOf(int matrix) const {
    int head = firstHead + matrix % perChunk;
    std::int64_t row = firstRow + std::int64_t(matrix / perChunk) * rows;
    return {((head / heads * length + row) * heads + head % heads) * columns,
            std::int64_t(heads) * columns,
            length - row < rows ? static_cast<int>(length - row) : rows};
  }
  std::int64_t bytes() const { return 2 * matrices.bytes(); }
};

/// The places at which a loop is called: `width` of them in each of `count`
/// matrices. With `kVectorized`, a call handles as many neighbours as
/// Memory::Lanes holds; that is one on a GPU.
struct Grid {
  int count, width;
};

/// Computes the factors by which the state decays in a token (`rate`), from the
/// start of the chunk through a token, and after a token to the end. No sums
/// are subtracted, so a decay of -infinity gives exact zeros.
struct Gates {
  Matrices decay, beta, rate, fromStart, toEnd;
  /// This is -beta * fromStart, the weight of what a key reads from the state.
  Matrices erase;

  static constexpr bool kVectorized = false;
  Grid grid() const { return {decay.count, kChunk}; }
  std::int64_t bytes() const {
    return bytesOf(decay, beta, rate, fromStart, toEnd, erase);
  }
  template <typename Memory>
  PARTITA_ON_DEVICE void operator()(Memory memory, int m, int j) const {
    float before = 0, after = 0;
    for (int i = 0; i < kChunk; ++i) {
      float own = memory.get(decay, m, i);
      before += i <= j ? own : 0.0f;
      after += i <= j ? 0.0f : own;
    }
    memory.set(rate, m, j, expf(memory.get(decay, m, j)));
    memory.set(fromStart, m, j, expf(before));
    memory.set(toEnd, m, j, expf(after));
    if (beta)
      memory.set(erase, m, j, -memory.get(beta, m, j) * expf(before));
  }
};

/// Computes y = aScale a + bScale b, with one scale for each column. `b` and
/// its scale are optional, and y may be an operand.
struct Combine {
  Matrices y, aScale, a, bScale = {}, b = {};

  static constexpr bool kVectorized = true;
  Grid grid() const { return {y.count, y.size()}; }
  std::int64_t bytes() const { return bytesOf(y, a, b); }
  template <typename Memory>
  PARTITA_ON_DEVICE void operator()(Memory memory, int m, int at) const {
    auto sum = memory.load(aScale, m, at % kChunk) * memory.load(a, m, at);
    if (bScale)
      sum += memory.load(bScale, m, at % kChunk) * memory.load(b, m, at);
    else if (b)
      sum += memory.load(b, m, at);
    memory.store(y, m, at, sum);
  }
};

/// Carries the fp32 state through chunks. For each it writes the state to
/// `states`, decays it, and with `adds` adds the term that `states` held.
struct Scan {
  Matrices carry, states, fromStart;
  int chunks;
  bool adds, reverse;

  static constexpr bool kVectorized = true;
  Grid grid() const { return {carry.count, carry.size()}; }
  std::int64_t bytes() const {
    return 2 * carry.bytes() + (adds ? 2 : 1) * states.bytes();
  }
  template <typename Memory>
  PARTITA_ON_DEVICE void operator()(Memory memory, int head, int at) const {
    auto state = memory.load(carry, head, at);
    for (int i = 0; i < chunks; ++i) {
      int m = (reverse ? chunks - 1 - i : i) * carry.count + head;
      auto next = state * memory.get(fromStart, m, kChunk - 1);
      if (adds)
        next += memory.load(states, m, at);
      memory.store(states, m, at, state);
      state = next;
    }
    memory.store(carry, head, at, state);
  }
};

/// Multiplies element (i, j) of x by the decay from token j to token i, and
/// clears the upper triangle. The heads of a group may share one x.
struct DecayMask {
  Matrices y, x, rate;
  bool keepsDiagonal;

  static constexpr bool kVectorized = true;
  Grid grid() const { return {y.count, kChunk}; }
  std::int64_t bytes() const { return bytesOf(y, x); }
  template <typename Memory>
  PARTITA_ON_DEVICE void operator()(Memory memory, int m, int j) const {
    const int source = m / (y.count / x.count);
    typename Memory::Lanes decay = {};
    for (int i = 0; i < kChunk; ++i) {
      auto below = decay * memory.get(rate, m, i);
      decay = below + Memory::identity(i, j);
      memory.store(y, m, i * kChunk + j,
                   (keepsDiagonal ? decay : below) *
                       memory.load(x, source, i * kChunk + j));
    }
  }
};

/// Computes y = (I + diag(beta) x)^-1 for a strictly lower triangular x, by
/// forward substitution in fp32.
struct Invert {
  Matrices y, x, beta;

  static constexpr bool kVectorized = true;
  Grid grid() const { return {y.count, kChunk}; }
  std::int64_t bytes() const { return bytesOf(y, x); }
  template <typename Memory>
  PARTITA_ON_DEVICE void operator()(Memory memory, int m, int j) const {
    typename Memory::Column column;
    for (int i = 0; i < kChunk; ++i) {
      typename Memory::Lanes sum = {};
      // Counting down lets the threads of a warp read the same element of x.
      for (int l = i - 1; l >= j; --l)
        sum += memory.get(x, m, i * kChunk + l) * column[l];
      column[i] = Memory::identity(i, j) - memory.get(beta, m, i) * sum;
      memory.store(y, m, i * kChunk + j, column[i]);
    }
  }
};

/// Sums a * b down the columns, with the matrices read as kChunk columns wide.
struct ColumnDots {
  Matrices y, a, b;

  static constexpr bool kVectorized = true;
  Grid grid() const { return {y.count, kChunk}; }
  std::int64_t bytes() const { return bytesOf(a, b); }
  template <typename Memory>
  PARTITA_ON_DEVICE void operator()(Memory memory, int m, int j) const {
    typename Memory::Lanes sum = {};
    for (int at = j; at < a.size(); at += kChunk)
      sum += memory.load(a, m, at) * memory.load(b, m, at);
    memory.store(y, m, j, sum);
  }
};

/// Sums x over the heads of each group, with an optional scale for each row.
struct SumHeads {
  Matrices y, x, scale = {};

  static constexpr bool kVectorized = true;
  Grid grid() const { return {y.count, y.size()}; }
  std::int64_t bytes() const { return bytesOf(y, x); }
  template <typename Memory>
  PARTITA_ON_DEVICE void operator()(Memory memory, int group, int at) const {
    const int heads = x.count / y.count;
    typename Memory::Lanes sum = {};
    for (int m = group * heads; m < (group + 1) * heads; ++m)
      sum += memory.load(x, m, at) *
             (scale ? memory.get(scale, m, at / kChunk) : 1.0f);
    memory.store(y, group, at, sum);
  }
};

/// Adds a DecayMask's share to `dsum`, the gradient of the running sum of the
/// decays. `dx` is the masked gradient of its result. Where beta scales the
/// rows of that result, it also adds to the gradient of beta.
struct DecayMaskGrad {
  Matrices dsum, dx, x, beta = {}, dbeta = {};

  static constexpr bool kVectorized = false;
  Grid grid() const { return {dsum.count, kChunk}; }
  std::int64_t bytes() const { return bytesOf(dx, x); }
  template <typename Memory>
  PARTITA_ON_DEVICE void operator()(Memory memory, int m, int j) const {
    const int group = m / (dx.count / x.count);
    float row = 0, column = 0;
    for (int at = j * kChunk; at < j * kChunk + j; ++at)
      row += memory.get(dx, m, at) * memory.get(x, group, at);
    for (int i = kChunk - 1; i > j; --i)
      column += memory.get(dx, m, i * kChunk + j) *
                memory.get(x, group, i * kChunk + j) *
                (beta ? memory.get(beta, m, i) : 1.0f);
    if (beta) {
      memory.set(dbeta, m, j, memory.get(dbeta, m, j) + row);
      row *= memory.get(beta, m, j);
    }
    memory.set(dsum, m, j, memory.get(dsum, m, j) + row - column);
  }
};

/// Collects the gradient of a token's decay. It acts on the running sums from
/// that token on, on what the tokens before it wrote, and on the old state.
struct GatesGrad {
  Matrices ddecay, dsum, ofWrites, ofState, fromStart;
  /// The delta rule adds the gradient of Gates::erase.
  Matrices dbeta, derase, erase;

  static constexpr bool kVectorized = false;
  Grid grid() const { return {ddecay.count, kChunk}; }
  std::int64_t bytes() const {
    return bytesOf(ddecay, dsum, ofWrites, ofState, dbeta, derase, erase);
  }
  template <typename Memory>
  PARTITA_ON_DEVICE void operator()(Memory memory, int m, int j) const {
    const float whole = memory.get(fromStart, m, kChunk - 1);
    float sum = 0;
    for (int i = 0; i < kChunk; ++i) {
      float own = i < j ? memory.get(ofWrites, m, i) : memory.get(dsum, m, i);
      if (erase && i >= j)
        own += memory.get(derase, m, i) * memory.get(erase, m, i);
      sum += own + whole * memory.get(ofState, m, i);
    }
    memory.set(ddecay, m, j, sum);
    if (erase)
      memory.set(dbeta, m, j,
                 memory.get(dbeta, m, j) -
                     memory.get(derase, m, j) * memory.get(fromStart, m, j));
  }
};

} // namespace partita::kernels::chunked

#endif // PARTITA_RUNTIME_KERNELS_CHUNKSTEPS_H
