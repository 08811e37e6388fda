//===- RoutedMatmul.cu - Matmuls with the matrices of experts -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Kernels sort the rows into the tiles of RoutedTiles.h and write, for each
// tile, the address of its expert's matrix. cuBLAS's batched matmul reads these
// addresses on the device, so the host never waits. There are no atomics.
//
//===----------------------------------------------------------------------===//

#include "KernelState.h"
#include "Libraries.h"
#include "Packs.h"
#include "RoutedTiles.h"
#include "partita/experts.h"

#include <optional>

using namespace partita;
using namespace partita::kernels;

namespace {

//===----------------------------------------------------------------------===//
// Sorting
//===----------------------------------------------------------------------===//

/// A thread counts so many rows for one expert.
constexpr int kSegment = 64;

/// The sort of one chunk. A slot is a row of a tile, and -1 stands for none.
struct Routing {
  const std::int64_t *chosen;
  std::int64_t first;
  int rows, experts, tiles, tileRows;
  /// [segments, experts]: the rows in a segment, and then those before it.
  int *counts;
  int *tilesOfExpert, *slotOfRow, *rowOfSlot, *expertOfTile;

  __host__ __device__ int segments() const {
    return (rows + kSegment - 1) / kSegment;
  }
  __host__ __device__ int slots() const { return tiles * tileRows; }
  __device__ int countOf(int expert, int begin, int end) const {
    int count = 0;
    for (int row = begin; row < end && row < rows; ++row)
      count += chosen[row] == first + expert ? 1 : 0;
    return count;
  }
};

__global__ void countRowsKernel(Routing r) {
  for (auto i = int(cuda::firstIndex()); i < r.slots();
       i += int(cuda::indexStride()))
    r.rowOfSlot[i] = -1;
  for (std::int64_t i = cuda::firstIndex();
       i < std::int64_t(r.segments()) * r.experts; i += cuda::indexStride()) {
    int begin = int(i / r.experts) * kSegment;
    r.counts[i] = r.countOf(int(i % r.experts), begin, begin + kSegment);
  }
}

__global__ void scanRowsKernel(Routing r) {
  for (std::int64_t expert = cuda::firstIndex(); expert < r.experts;
       expert += cuda::indexStride()) {
    int before = 0;
    for (std::int64_t segment = 0; segment < r.segments(); ++segment) {
      int &entry = r.counts[segment * r.experts + expert];
      int own = entry;
      entry = before;
      before += own;
    }
    r.tilesOfExpert[expert] = (before + r.tileRows - 1) / r.tileRows;
  }
}

__global__ void placeRowsKernel(Routing r) {
  for (auto tile = int(cuda::firstIndex()); tile < r.tiles;
       tile += int(cuda::indexStride())) {
    int expert = 0;
    for (int end = 0; expert < r.experts; ++expert)
      if (end += r.tilesOfExpert[expert]; end > tile)
        break;
    r.expertOfTile[tile] = expert < r.experts ? expert : -1;
  }
  for (auto row = int(cuda::firstIndex()); row < r.rows;
       row += int(cuda::indexStride())) {
    r.slotOfRow[row] = -1;
    if (r.chosen[row] < r.first || r.chosen[row] >= r.first + r.experts)
      continue;
    int expert = int(r.chosen[row] - r.first), segment = row / kSegment;
    int slot = r.counts[std::int64_t(segment) * r.experts + expert] +
               r.countOf(expert, segment * kSegment, row);
    for (int earlier = 0; earlier < expert; ++earlier)
      slot += r.tilesOfExpert[earlier] * r.tileRows;
    r.slotOfRow[row] = slot;
    r.rowOfSlot[slot] = row;
  }
}

/// Fills the tiles. `sharing` successive rows have one row of the tensor.
template <int kCount>
__global__ void fillTilesKernel(Routing r, std::int64_t width, int sharing,
                                Packs tensor, Packs tiles) {
  for (std::int64_t i = cuda::firstIndex() * kCount; i < r.slots() * width;
       i += cuda::indexStride() * kCount) {
    int row = r.rowOfSlot[i / width];
    tiles.store(
        i, row < 0 ? Pack<kCount>{}
                   : tensor.load<kCount>(row / sharing * width + i % width));
  }
}

/// Empties the tiles. `sharing` successive rows add up to one row of y.
template <int kCount>
__global__ void emptyTilesKernel(Routing r, std::int64_t width, int sharing,
                                 Packs tiles, Packs y) {
  for (std::int64_t i = cuda::firstIndex() * kCount;
       i < r.rows / sharing * width; i += cuda::indexStride() * kCount) {
    Pack<kCount> sum{};
    for (int choice = 0; choice < sharing; ++choice) {
      int slot = r.slotOfRow[i / width * sharing + choice];
      if (slot < 0)
        continue;
      Pack<kCount> term = tiles.load<kCount>(slot * width + i % width);
#pragma unroll
      for (int k = 0; k < kCount; ++k)
        sum.at[k] += term.at[k];
    }
    y.store(i, sum);
  }
}

//===----------------------------------------------------------------------===//
// The matrices of the tiles
//===----------------------------------------------------------------------===//

/// Matrices that lie `stride` bytes apart.
struct Matrices {
  const void *first;
  std::int64_t stride;

  __device__ void *operator[](std::int64_t i) const {
    return const_cast<char *>(static_cast<const char *>(first)) + i * stride;
  }
};

/// What cuBLAS multiplies for each tile, in device memory.
struct TilePointers {
  void **x, **w, **y;
};

/// Two tiles of one call must not add to the same gradient. So all tiles of an
/// expert but its first in the call get spare matrices.
struct SpareMatrices {
  Matrices all;
  /// The tiles of a call, or 0 where the weights are only read.
  int batch;
  /// False if the experts' gradients are not aligned as cuBLAS needs them.
  bool mayAddDirectly;

  __device__ bool serve(const Routing &r, int tile) const {
    if (batch == 0 || !mayAddDirectly)
      return batch > 0;
    return tile % batch > 0 &&
           (r.expertOfTile[tile] < 0 ||
            r.expertOfTile[tile] == r.expertOfTile[tile - 1]);
  }
};

/// A tile without an expert holds zeros, so any matrix will do for it.
__global__ void aimTilesKernel(Routing r, Matrices x, Matrices w, Matrices y,
                               SpareMatrices spare, TilePointers to) {
  for (auto tile = int(cuda::firstIndex()); tile < r.tiles;
       tile += int(cuda::indexStride())) {
    int expert = r.expertOfTile[tile];
    to.x[tile] = x[tile];
    to.y[tile] = y[tile];
    to.w[tile] = spare.serve(r, tile) ? spare.all[tile % spare.batch]
                                      : w[expert < 0 ? 0 : expert];
  }
}

/// Adds the spare matrices of a call to the gradients, and clears them.
__global__ void addSparesKernel(Routing r, SpareMatrices spare, int begin,
                                int end, std::int64_t size, float *dw) {
  for (std::int64_t i = cuda::firstIndex(); i < size; i += cuda::indexStride())
    for (int tile = begin; tile < end && r.expertOfTile[tile] >= 0; ++tile)
      if (spare.serve(r, tile)) {
        float &term = static_cast<float *>(spare.all[tile - begin])[i];
        dw[r.expertOfTile[tile] * size + i] += term;
        term = 0;
      }
}

//===----------------------------------------------------------------------===//
// The host's side
//===----------------------------------------------------------------------===//

/// cuBLAS would otherwise allocate its workspace, also inside a graph.
constexpr std::size_t kLibraryBytes = std::size_t(4) << 20;

/// The parts of the workspace.
struct RoutedSpace {
  Routing routing;
  TilePointers pointers;
  void *library, *x, *y, *spare;
  std::size_t bytes;
};

struct RoutedState final : Kernel::State {
  RoutedState(Device &device, const char *kernel, const RoutedSizes &sizes,
              bool isGrad);

  /// A null `base` only measures.
  RoutedSpace divide(void *base) const;
  /// Sorts the rows of the chunk that begins at `token`, and aims its tiles.
  Routing route(Stream &stream, const RoutedSpace &space,
                const std::int64_t *chosen, std::int64_t token,
                const void *w) const;
  void fillTiles(Stream &stream, const Routing &routing, const void *tensor,
                 std::int64_t token, std::int64_t width, bool isPerChoice,
                 void *to) const;
  /// A column-major operand of a batched matmul, for each tile.
  struct Operand {
    void *const *matrices;
    std::int64_t leading;
    bool isTransposed = false;
  };
  /// c [m, n] = a b + beta c, in cuBLAS's column-major terms.
  void gemm(Stream &stream, const RoutedSpace &space, std::int64_t batch,
            std::int64_t m, std::int64_t n, std::int64_t k, Operand a,
            Operand b, float beta, void *const *c) const;

  void multiply(Stream &stream, const void *x, const void *w,
                const std::int64_t *chosen, void *y) const;
  void gradient(Stream &stream, const void *x, const void *dy,
                const std::int64_t *chosen, float *dw, Store store) const;

  SpareMatrices sparesAt(void *first) const {
    return {{first, std::int64_t(aligned(matrixSize * sizeof(float)))},
            isGrad ? int(tiles->gradientBatch) : 0,
            matrixSize % 4 == 0};
  }
  std::size_t spareBytes() const {
    SpareMatrices spare = sparesAt(nullptr);
    return spare.batch == 1 && spare.mayAddDirectly
               ? 0
               : spare.batch * spare.all.stride;
  }

  RoutedSizes sizes;
  bool isGrad;
  std::int64_t matrixSize, factorBytes;
  /// The bytes of an element in the tiles of y or dy.
  std::int64_t outputBytes;
  /// There are none without tokens or experts.
  std::optional<RoutedTiles> tiles;
};

void clearBytes(Stream &stream, void *data, std::size_t bytes) {
  if (bytes > 0)
    cuda::queue(stream, [&] {
      PARTITA_CHECK(
          cudaMemsetAsync(data, 0, bytes, cuda::nativeStream(stream)));
    });
}

} // namespace

RoutedState::RoutedState(Device &device, const char *kernel,
                         const RoutedSizes &sizes, bool isGrad)
    : sizes(sizes), isGrad(isGrad), matrixSize(sizes.k * sizes.n),
      factorBytes(std::int64_t(sizeOf(sizes.factors))),
      outputBytes(isGrad ? factorBytes : 4) {
  checkRouted(kernel, sizes, /*hasF16=*/true);
  if (std::max({sizes.k, sizes.n, sizes.experts, sizes.choices}) >= 1 << 21)
    refuse(
        kernel,
        "found " + toString({sizes.experts, sizes.k, sizes.n}) +
            " matrices, expected sizes below 2^21; split them over more ranks");
  if (sizes.tokens == 0 || sizes.experts == 0)
    return;
  tiles.emplace(sizes.tokens, sizes.choices, sizes.experts, sizes.k, sizes.n,
                factorBytes);
  workspace = divide(nullptr).bytes;
  prepareCublas(device);
}

RoutedSpace RoutedState::divide(void *base) const {
  RoutedSpace space{};
  auto take = [&](auto *&part, std::size_t bytes) {
    if (base)
      part = reinterpret_cast<std::remove_reference_t<decltype(part)>>(
          static_cast<char *>(base) + space.bytes);
    space.bytes += aligned(bytes);
  };
  Routing &r = space.routing;
  r.first = sizes.first;
  r.rows = int(tiles->chunkTokens * sizes.choices);
  r.experts = int(sizes.experts);
  r.tiles = int(tiles->count);
  r.tileRows = int(tiles->rows);
  take(space.library, kLibraryBytes);
  take(r.counts, sizeof(int) * r.segments() * r.experts);
  take(r.tilesOfExpert, sizeof(int) * r.experts);
  take(r.slotOfRow, sizeof(int) * r.rows);
  take(r.rowOfSlot, sizeof(int) * r.slots());
  take(r.expertOfTile, sizeof(int) * r.tiles);
  for (void ***list : {&space.pointers.x, &space.pointers.w, &space.pointers.y})
    take(*list, sizeof(void *) * r.tiles);
  take(space.x, r.slots() * sizes.k * factorBytes);
  take(space.y, r.slots() * sizes.n * outputBytes);
  take(space.spare, spareBytes());
  return space;
}

Routing RoutedState::route(Stream &stream, const RoutedSpace &space,
                           const std::int64_t *chosen, std::int64_t token,
                           const void *w) const {
  Routing r = space.routing;
  r.chosen = chosen + token * sizes.choices;
  r.rows =
      int(std::min(tiles->chunkTokens, sizes.tokens - token) * sizes.choices);
  auto launch = [&](auto kernel, std::int64_t threads, auto... more) {
    cuda::launch(kernel, cuda::blocksFor(threads), cuda::kThreads, 0, stream, r,
                 more...);
  };
  launch(countRowsKernel,
         std::max<std::int64_t>(r.slots(),
                                std::int64_t(r.segments()) * r.experts));
  launch(scanRowsKernel, r.experts);
  launch(placeRowsKernel, r.rows);
  launch(aimTilesKernel, r.tiles,
         Matrices{space.x, tiles->rows * sizes.k * factorBytes},
         Matrices{w, matrixSize * (isGrad ? 4 : factorBytes)},
         Matrices{space.y, tiles->rows * sizes.n * outputBytes},
         sparesAt(space.spare), space.pointers);
  return r;
}

void RoutedState::fillTiles(Stream &stream, const Routing &routing,
                            const void *tensor, std::int64_t token,
                            std::int64_t width, bool isPerChoice,
                            void *to) const {
  int sharing = isPerChoice ? 1 : int(sizes.choices);
  const char *from = static_cast<const char *>(tensor) +
                     token * sizes.choices / sharing * width * factorBytes;
  int pack = areFours(width, {from}) ? 4 : 1;
  cuda::launch(pack == 4 ? fillTilesKernel<4> : fillTilesKernel<1>,
               cuda::blocksFor(routing.slots() * width / pack), cuda::kThreads,
               0, stream, routing, width, sharing, Packs(from, sizes.factors),
               Packs(to, sizes.factors));
}

void RoutedState::gemm(Stream &stream, const RoutedSpace &space,
                       std::int64_t batch, std::int64_t m, std::int64_t n,
                       std::int64_t k, Operand a, Operand b, float beta,
                       void *const *c) const {
  auto operation = [](const Operand &each) {
    return each.isTransposed ? CUBLAS_OP_T : CUBLAS_OP_N;
  };
  cudaDataType_t type = cudaTypeOf(sizes.factors);
  cublasComputeType_t sums = sizes.tf32 && type == CUDA_R_32F
                                 ? CUBLAS_COMPUTE_32F_FAST_TF32
                                 : CUBLAS_COMPUTE_32F;
  const float alpha = 1;
  cuda::queue(stream, [&] {
    PARTITA_CHECK(cublasGemmBatchedEx(
        cublasOf(stream, space.library, kLibraryBytes), operation(a),
        operation(b), int(m), int(n), int(k), &alpha, a.matrices, type,
        int(a.leading), b.matrices, type, int(b.leading), &beta, c, CUDA_R_32F,
        int(m), int(batch), sums, CUBLAS_GEMM_DEFAULT));
  });
}

void RoutedState::multiply(Stream &stream, const void *x, const void *w,
                           const std::int64_t *chosen, void *y) const {
  const std::int64_t k = sizes.k, n = sizes.n;
  int sharing = sizes.yPerChoice ? 1 : int(sizes.choices);
  std::int64_t tokenBytes =
      sizes.choices / sharing * n * std::int64_t(sizeOf(sizes.result));
  if (!tiles)
    return clearBytes(stream, y, sizes.tokens * tokenBytes);
  RoutedSpace space = divide(kernels::workspace(stream, workspace));
  for (std::int64_t token = 0; token < sizes.tokens;
       token += tiles->chunkTokens) {
    Routing routing = route(stream, space, chosen, token, w);
    fillTiles(stream, routing, x, token, k, sizes.xPerChoice, space.x);
    gemm(stream, space, tiles->count, n, tiles->rows, k,
         {space.pointers.w, sizes.transW ? k : n, sizes.transW},
         {space.pointers.x, k}, /*beta=*/0, space.pointers.y);
    char *to = static_cast<char *>(y) + token * tokenBytes;
    int pack = areFours(n, {to}) ? 4 : 1;
    cuda::launch(pack == 4 ? emptyTilesKernel<4> : emptyTilesKernel<1>,
                 cuda::blocksFor(routing.rows / sharing * n / pack),
                 cuda::kThreads, 0, stream, routing, n, sharing, Packs(space.y),
                 Packs(to, sizes.result));
  }
}

void RoutedState::gradient(Stream &stream, const void *x, const void *dy,
                           const std::int64_t *chosen, float *dw,
                           Store store) const {
  if (store == Store::overwrite)
    clearBytes(stream, dw, sizes.experts * matrixSize * sizeof(float));
  if (!tiles)
    return;
  RoutedSpace space = divide(kernels::workspace(stream, workspace));
  SpareMatrices spare = sparesAt(space.spare);
  clearBytes(stream, space.spare, spareBytes());
  for (std::int64_t token = 0; token < sizes.tokens;
       token += tiles->chunkTokens) {
    Routing routing = route(stream, space, chosen, token, dw);
    fillTiles(stream, routing, x, token, sizes.k, sizes.xPerChoice, space.x);
    fillTiles(stream, routing, dy, token, sizes.n, sizes.yPerChoice, space.y);
    for (int begin = 0; begin < routing.tiles; begin += spare.batch) {
      int end = std::min(begin + spare.batch, routing.tiles);
      Operand a{space.pointers.y + begin, sizes.n},
          b{space.pointers.x + begin, sizes.k};
      if (sizes.transW)
        std::swap(a, b);
      b.isTransposed = true;
      gemm(stream, space, end - begin, a.leading, b.leading, tiles->rows, a, b,
           /*beta=*/1, space.pointers.w + begin);
      if (spareBytes() > 0)
        cuda::launch(addSparesKernel, cuda::blocksFor(matrixSize),
                     cuda::kThreads, 0, stream, routing, spare, begin, end,
                     matrixSize, dw);
    }
  }
}

RoutedMatmul::RoutedMatmul(Device &device, const RoutedSizes &sizes)
    : Kernel(reserved(device,
                      std::make_unique<RoutedState>(device, "routed matmul",
                                                    sizes, /*isGrad=*/false))) {
}

void RoutedMatmul::operator()(Stream &stream, const void *x, const void *w,
                              const std::int64_t *chosen, void *y) const {
  stream.run("routed matmul",
             [&] { as<RoutedState>(state).multiply(stream, x, w, chosen, y); });
}

RoutedMatmulGrad::RoutedMatmulGrad(Device &device, const RoutedSizes &sizes)
    : Kernel(reserved(device, std::make_unique<RoutedState>(
                                  device, "routed matmul gradient", sizes,
                                  /*isGrad=*/true))) {}

void RoutedMatmulGrad::operator()(Stream &stream, const void *x, const void *dy,
                                  const std::int64_t *chosen, float *dw,
                                  Store store) const {
  stream.run("routed matmul gradient", [&] {
    as<RoutedState>(state).gradient(stream, x, dy, chosen, dw, store);
  });
}
