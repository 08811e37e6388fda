//===- LinearAttention.cpp - The steps of ChunkedScan.h on a CPU ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The workspace is fp32 whatever the tensors are. Threads take whole matrices.
//
//===----------------------------------------------------------------------===//

#include "../ChunkedScan.h"
#include "../SequenceSizes.h"
#include "KernelState.h"
#include "Tiles.h"

#include <array>
#include <dnnl.h>
#ifdef __SSE__
#include <xmmintrin.h>
#endif

using namespace partita;
using namespace partita::kernels;
using chunked::kChunk;
using chunked::Matrices;

namespace {

/// Products of decays soon become denormal numbers, which would slow the
/// matmuls many times over. This flushes them to zero on the calling thread.
struct FlushDenormals {
#ifdef __SSE__
  FlushDenormals() { _MM_SET_FLUSH_ZERO_MODE(_MM_FLUSH_ZERO_ON); }
  ~FlushDenormals() { _MM_SET_FLUSH_ZERO_MODE(before); }
  unsigned before = _MM_GET_FLUSH_ZERO_MODE();
#endif
};

struct ScanMemory {
  using Lanes = Vector;
  using Column = std::array<Vector, kChunk>;

  float *of(const Matrices &x, int m, int at = 0) const {
    return reinterpret_cast<float *>(base + x.offset) + x.index(m, at);
  }
  float get(const Matrices &x, int m, int at) const { return *of(x, m, at); }
  void set(const Matrices &x, int m, int at, float value) const {
    *of(x, m, at) = value;
  }
  PARTITA_INLINE Vector load(const Matrices &x, int m, int at) const {
    return kernels::load(of(x, m, at));
  }
  PARTITA_INLINE void store(const Matrices &x, int m, int at,
                            Vector value) const {
    kernels::store(of(x, m, at), value);
  }
  PARTITA_INLINE static Vector identity(int row, int firstColumn) {
    Vector lanes = {};
    if (row >= firstColumn && row < firstColumn + kLanes)
      lanes[row - firstColumn] = 1.0f;
    return lanes;
  }

  char *base;
};

/// Calls visit(m) for each of the `count` matrices of a step.
template <typename Step, typename Visit>
void forEachMatrix(const Step &step, int count, const Visit &visit) {
  parallelFor(count, step.bytes() / 4 / std::max(count, 1),
              [&](std::int64_t begin, std::int64_t end, int) {
                [[maybe_unused]] FlushDenormals flush;
                for (auto m = static_cast<int>(begin); m < end; ++m)
                  visit(m);
              });
}

template <typename Loop> void runStep(ScanMemory memory, const Loop &step) {
  forEachMatrix(step, step.grid().count, [&](int m) {
    // The compiler knows that stores cannot change these copies.
    const Loop loop = step;
    const ScanMemory own = memory;
    for (int at = 0; at < loop.grid().width;
         at += Loop::kVectorized ? kLanes : 1)
      loop(own, m, at);
  });
}

void runStep(ScanMemory memory, const chunked::Multiply &step) {
  forEachMatrix(step, step.y.count, [&](int m) {
    float *y = memory.of(step.y, m);
    if (step.depth() > 0)
      dnnl_sgemm(step.transA ? 'T' : 'N', step.transB ? 'T' : 'N', step.y.rows,
                 step.y.columns, step.depth(), step.alpha, memory.of(step.a, m),
                 step.a.columns, memory.of(step.b, m), step.b.columns,
                 step.adds ? 1.0f : 0.0f, y, step.y.columns);
    else if (!step.adds)
      std::fill_n(y, step.y.size(), 0.0f);
  });
}

/// Moves the transpose of `rows`, a square at a time.
void moveTransposed(void *tensor, TensorRows rows, Tile matrix, bool stores) {
  alignas(64) float square[kChunk * kChunk];
  const Tile staged{square, kChunk};
  clear(staged.from(rows.rows, 0), kChunk - rows.rows);
  for (std::int64_t first = 0, all = rows.columns; first < all;
       first += kChunk, rows.offset += kChunk) {
    rows.columns = std::min<std::int64_t>(kChunk, all - first);
    if (stores) {
      transpose(matrix.from(first, 0), staged, rows.columns, kChunk);
      writeRows(staged, 1.0f, tensor, rows);
    } else {
      readRows(tensor, rows, 1.0f, staged);
      transpose(staged, matrix.from(first, 0), kChunk, rows.columns);
    }
  }
}

/// Gates have one column, which is too narrow for a tile.
void moveGates(float *tensor, const TensorRows &rows, float *gates,
               bool stores) {
  for (std::int64_t i = 0; i < rows.rows; ++i) {
    float &element = tensor[rows.offset + i * rows.stride];
    stores ? element = gates[i] : gates[i] = element;
  }
}

void runStep(ScanMemory memory, const chunked::Transfer &step) {
  const Matrices &x = step.matrices;
  void *tensor = const_cast<void *>(step.tensor);
  forEachMatrix(step, x.count, [&](int m) {
    auto [offset, stride, count] = step.windowOf(m);
    const TensorRows rows{typeOf(step.type, DType::bf16), offset, stride, count,
                          step.columns};
    const Tile matrix{memory.of(x, m), x.columns};
    if (!step.stores && count * step.columns < x.size())
      clear(matrix, x.rows);
    if (x.columns == 1)
      moveGates(static_cast<float *>(tensor), rows, matrix.data, step.stores);
    else if (step.transposes)
      moveTransposed(tensor, rows, matrix, step.stores);
    else if (step.stores)
      writeRows(matrix, 1.0f, tensor, rows);
    else
      readRows(tensor, rows, 1.0f, matrix);
  });
}

struct ScanState final : Kernel::State {
  /// A thread's share of a slab should stay in the last cache.
  static constexpr std::int64_t kBytesPerThread = 10 << 20;

  ScanState(const LinearAttentionSizes &sizes, bool isGrad)
      : plan(checkedSizes(sizes, /*hasF16=*/false), isGrad,
             chunked::Precision::f32, kBytesPerThread * maxThreads()) {
    workspace = plan.workspaceBytes();
  }

  void run(Stream &stream, const char *name,
           const chunked::Tensors &tensors) const {
    stream.run(name, [this, tensors] {
      ScanMemory memory{static_cast<char *>(kernels::workspace(workspace))};
      plan.forEachStep(tensors,
                       [&](const auto &step) { runStep(memory, step); });
    });
  }

  chunked::Plan plan;
};

} // namespace

LinearAttention::LinearAttention(Device &, const LinearAttentionSizes &sizes)
    : Kernel(reserved(std::make_unique<ScanState>(sizes, /*isGrad=*/false))) {}

void LinearAttention::operator()(Stream &stream, const void *q, const void *k,
                                 const void *v, const float *decay,
                                 const float *beta, void *y,
                                 float *states) const {
  as<ScanState>(state).run(stream, "linear_attention",
                           {q, k, v, decay, beta, y, states});
}

LinearAttentionGrad::LinearAttentionGrad(Device &,
                                         const LinearAttentionSizes &sizes)
    : Kernel(reserved(std::make_unique<ScanState>(sizes, /*isGrad=*/true))) {}

void LinearAttentionGrad::operator()(Stream &stream, const void *dy,
                                     const float *states, const void *q,
                                     const void *k, const void *v,
                                     const float *decay, const float *beta,
                                     void *dq, void *dk, void *dv,
                                     float *ddecay, float *dbeta) const {
  as<ScanState>(state).run(
      stream, "linear_attention_grad",
      {q, k, v, decay, beta, dy, states, dq, dk, dv, ddecay, dbeta});
}
