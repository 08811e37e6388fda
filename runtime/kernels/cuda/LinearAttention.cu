//===- LinearAttention.cu - The steps of ChunkedScan.h on a GPU -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each step is one launch for all heads of a slab. cuBLASLt multiplies factors
// of the tensors' type, so 16-bit layers run on tensor cores.
//
//===----------------------------------------------------------------------===//

#include "../ChunkedScan.h"
#include "../FactorMatmul.h"
#include "../SequenceSizes.h"
#include "KernelState.h"
#include "Packs.h"
#include "base/Routes.h"

#include <map>

using namespace partita;
using namespace partita::kernels;
using chunked::kChunk;
using chunked::Matrices;

namespace {

struct ScanMemory {
  using Lanes = float;
  /// Registers cannot be indexed, so a thread's column is in shared memory.
  struct Column {
    __device__ float &operator[](int row) {
      __shared__ float columns[kChunk][kChunk];
      return columns[row][threadIdx.x];
    }
  };

  __device__ float get(const Matrices &x, int m, int at) const {
    return Packs(base + x.offset, typeOf(x.type, half))
        .load<1>(x.index(m, at))
        .at[0];
  }
  __device__ void set(const Matrices &x, int m, int at, float value) const {
    Packs(base + x.offset, typeOf(x.type, half))
        .store(x.index(m, at), Pack<1>{{value}});
  }
  __device__ float load(const Matrices &x, int m, int at) const {
    return get(x, m, at);
  }
  __device__ void store(const Matrices &x, int m, int at, float value) const {
    set(x, m, at, value);
  }
  __device__ static float identity(int row, int column) {
    return row == column ? 1.0f : 0.0f;
  }

  char *base;
  DType half;
};

template <typename Loop>
__global__ void scanLoopKernel(ScanMemory memory, Loop loop) {
  loop(memory, static_cast<int>(blockIdx.x),
       static_cast<int>(blockIdx.y * blockDim.x + threadIdx.x));
}

/// Serves a loop's one matrix and one vector from shared memory.
struct StagedMemory : ScanMemory {
  __device__ float get(const Matrices &x, int, int at) const {
    return staged[(x.offset == vectorOffset ? kChunk * kChunk : 0) + at];
  }
  __device__ float load(const Matrices &x, int m, int at) const {
    return get(x, m, at);
  }

  const float *staged;
  std::int64_t vectorOffset;
};

/// A loop down the rows would wait for memory in each of them. So a whole block
/// loads its operands first.
template <typename Loop>
__global__ void scanStagedKernel(ScanMemory memory, Loop loop,
                                 Matrices vector) {
  __shared__ float staged[kChunk * kChunk + kChunk];
  const int m = static_cast<int>(blockIdx.x), j = static_cast<int>(threadIdx.x);
  for (int at = j; at < kChunk * kChunk; at += static_cast<int>(blockDim.x))
    staged[at] = memory.get(loop.x, m / (loop.y.count / loop.x.count), at);
  if (j < kChunk)
    staged[kChunk * kChunk + j] = memory.get(vector, m, j);
  __syncthreads();
  if (j < kChunk)
    loop(StagedMemory{memory, staged, vector.offset}, m, j);
}

/// So many threads share each column of `ColumnDots`.
constexpr int kDotParts = 16;

__global__ void __launch_bounds__(kChunk *kDotParts)
    scanDotsKernel(ScanMemory memory, chunked::ColumnDots step) {
  __shared__ float parts[kChunk * kDotParts];
  const int m = static_cast<int>(blockIdx.x), j = static_cast<int>(threadIdx.x);
  float sum = 0;
  for (int at = j; at < step.a.size(); at += kChunk * kDotParts)
    sum += memory.get(step.a, m, at) * memory.get(step.b, m, at);
  parts[j] = sum;
  __syncthreads();
  if (j >= kChunk)
    return;
  for (int part = 1; part < kDotParts; ++part)
    sum += parts[part * kChunk + j];
  memory.set(step.y, m, j, sum);
}

constexpr int kSide = 32, kRowsAtOnce = 8;

/// A block moves a square of a matrix that has `rows` and `columns` as the
/// tensor sees it. Shared memory keeps both sides of a transpose coalesced.
__global__ void scanTransferKernel(ScanMemory memory, chunked::Transfer step,
                                   int rows, int columns) {
  __shared__ float square[kSide][kSide + 1];
  const int m = static_cast<int>(blockIdx.x), x = static_cast<int>(threadIdx.x);
  const int top = static_cast<int>(blockIdx.y) * kSide;
  const int left = static_cast<int>(blockIdx.z) * kSide;
  const chunked::Transfer::Window window = step.windowOf(m);
  const Packs tensor(step.tensor, typeOf(step.type, memory.half));
  auto withTensor = [&](int y) {
    bool isInside = top + y < window.rows && left + x < step.columns;
    std::int64_t at = window.offset + (top + y) * window.stride + left + x;
    if (!step.stores)
      square[y][x] = isInside ? tensor.load<1>(at).at[0] : 0.0f;
    else if (isInside)
      tensor.store(at, Pack<1>{{square[y][x]}});
  };
  auto withMatrix = [&](int y) {
    int i = step.transposes ? x : y, j = step.transposes ? y : x;
    if (top + i >= rows || left + j >= columns)
      return;
    int at = step.transposes ? (left + j) * rows + top + i
                             : (top + i) * columns + left + j;
    if (step.stores)
      square[i][j] = memory.get(step.matrices, m, at);
    else
      memory.set(step.matrices, m, at, square[i][j]);
  };
  for (int y = static_cast<int>(threadIdx.y); y < kSide; y += kRowsAtOnce)
    step.stores ? withMatrix(y) : withTensor(y);
  if (step.transposes)
    __syncthreads();
  for (int y = static_cast<int>(threadIdx.y); y < kSide; y += kRowsAtOnce)
    step.stores ? withTensor(y) : withMatrix(y);
}

auto keyOf(const chunked::Multiply &step) {
  return std::tuple(step.y.count, step.y.rows, step.y.columns, step.depth(),
                    step.transA, step.transB, step.alpha, step.adds,
                    step.y.type);
}

class ScanState final : public Kernel::State {
public:
  ScanState(Device &device, const LinearAttentionSizes &sizes, bool isGrad)
      : plan(
            chunked::Plan::onGpu(checkedSizes(sizes, /*hasF16=*/true), isGrad)),
        type(sizes.type), tf32(sizes.tf32) {
    plan.forEachDistinctStep(
        [&](const auto &step, std::int64_t) { prepare(device, step); });
    workspace = libraryBytes + plan.workspaceBytes();
  }

  void run(Stream &stream, const char *name,
           const chunked::Tensors &tensors) const {
    takeRoute(Route::linearAttention);
    ScanMemory memory{
        static_cast<char *>(kernels::workspace(stream, workspace)) +
            libraryBytes,
        type};
    plan.forEachStep(
        tensors, [&](const auto &step) { issue(stream, name, memory, step); });
  }

private:
  template <typename Step> void prepare(Device &, const Step &) {}
  void prepare(Device &device, const chunked::Multiply &step) {
    MatmulSizes sizes{step.y.count,  step.y.rows,   step.y.columns,
                      step.depth(),  step.transA,   step.transB,
                      step.a.size(), step.b.size(), step.alpha,
                      step.adds,     tf32};
    auto entry = matmuls.try_emplace(keyOf(step), device, sizes, type,
                                     typeOf(step.y.type, type));
    libraryBytes =
        std::max(libraryBytes, aligned(entry.first->second.workspaceBytes()));
  }

  void issue(Stream &stream, const char *, ScanMemory memory,
             const chunked::Multiply &step) const {
    matmuls.at(keyOf(step))(
        stream, memory.base + step.a.offset, memory.base + step.b.offset,
        memory.base + step.y.offset, step.adds ? Store::add : Store::overwrite);
  }

  void issue(Stream &stream, const char *name, ScanMemory memory,
             const chunked::Transfer &step) const {
    int rows = step.matrices.rows, columns = step.matrices.columns;
    if (step.transposes)
      std::swap(rows, columns);
    dim3 grid(step.matrices.count, cuda::blocksFor(rows, kSide),
              cuda::blocksFor(columns, kSide));
    stream.run(name, [&] {
      cuda::launch(scanTransferKernel, grid, dim3(kSide, kRowsAtOnce), 0,
                   stream, memory, step, rows, columns);
    });
  }

  template <typename Loop>
  void issue(Stream &stream, const char *name, ScanMemory memory,
             const Loop &loop) const {
    // The padding makes each width a chunk or a multiple of kThreads.
    const chunked::Grid grid = loop.grid();
    [[maybe_unused]] const unsigned threads =
        std::min<unsigned>(grid.width, cuda::kThreads);
    stream.run(name, [&] {
      if constexpr (std::is_same_v<Loop, chunked::ColumnDots>)
        cuda::launch(scanDotsKernel, grid.count, kChunk * kDotParts, 0, stream,
                     memory, loop);
      else if constexpr (std::is_same_v<Loop, chunked::Invert>)
        cuda::launch(scanStagedKernel<Loop>, grid.count, cuda::kThreads, 0,
                     stream, memory, loop, loop.beta);
      else if constexpr (std::is_same_v<Loop, chunked::DecayMask>)
        cuda::launch(scanStagedKernel<Loop>, grid.count, cuda::kThreads, 0,
                     stream, memory, loop, loop.rate);
      else
        cuda::launch(scanLoopKernel<Loop>,
                     dim3(grid.count, grid.width / threads), threads, 0, stream,
                     memory, loop);
    });
  }

  chunked::Plan plan;
  DType type;
  bool tf32;
  std::map<decltype(keyOf({})), FactorMatmul> matmuls;
  /// cuBLASLt uses this much of the front of the workspace.
  std::size_t libraryBytes = 0;
};

} // namespace

LinearAttention::LinearAttention(Device &device,
                                 const LinearAttentionSizes &sizes)
    : Kernel(reserved(device, std::make_unique<ScanState>(device, sizes,
                                                          /*isGrad=*/false))) {}

void LinearAttention::operator()(Stream &stream, const void *q, const void *k,
                                 const void *v, const float *decay,
                                 const float *beta, void *y,
                                 float *states) const {
  as<ScanState>(state).run(stream, "linear_attention",
                           {q, k, v, decay, beta, y, states});
}

LinearAttentionGrad::LinearAttentionGrad(Device &device,
                                         const LinearAttentionSizes &sizes)
    : Kernel(reserved(device, std::make_unique<ScanState>(device, sizes,
                                                          /*isGrad=*/true))) {}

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
