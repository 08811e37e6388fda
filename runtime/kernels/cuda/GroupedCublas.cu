//===- GroupedCublas.cu - A grouped matmul as a batch of tiles ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A kernel writes the address of each tile's matrix. cuBLAS's batched matmul
// reads these addresses on the device, so the host never waits.
//
//===----------------------------------------------------------------------===//

#include "Bisect.h"
#include "GroupedMatmul.h"
#include "KernelState.h"
#include "Libraries.h"

using namespace partita;
using namespace partita::kernels;

namespace {

/// Matrices that lie `stride` bytes apart, and where their addresses go.
struct TileMatrices {
  const void *first;
  std::int64_t stride;
  void **list;

  __device__ void aim(int tile, int matrix) const {
    list[tile] =
        const_cast<char *>(static_cast<const char *>(first)) + matrix * stride;
  }
};

/// Nothing reads the result of a tile behind the last group, so any matrix will
/// do for it.
__global__ void aimTilesKernel(const int *offsets, int groups, int tiles,
                               int tileRows, TileMatrices x, TileMatrices w,
                               TileMatrices y) {
  for (auto tile = int(cuda::firstIndex()); tile < tiles;
       tile += int(cuda::indexStride())) {
    x.aim(tile, tile);
    w.aim(tile, groupAt(offsets, groups - 1, tile * tileRows));
    y.aim(tile, tile);
  }
}

class CublasGrouped final : public GroupedMatmul {
public:
  CublasGrouped(const GroupedSizes &sizes, std::int64_t tileRows, bool tf32)
      : s(sizes), tileRows(tileRows), tiles(sizes.rows / tileRows),
        sums(tf32 && s.factors == DType::f32 ? CUBLAS_COMPUTE_32F_FAST_TF32
                                             : CUBLAS_COMPUTE_32F) {}

  std::size_t workspaceBytes() const override { return listAt(3); }

  void run(Stream &stream, const void *x, const void *w, const int *offsets,
           void *y, void *workspace) const override {
    auto matrices = [&](int i, const void *first, std::int64_t size,
                        DType type) {
      return TileMatrices{first, size * std::int64_t(sizeOf(type)),
                          reinterpret_cast<void **>(
                              static_cast<char *>(workspace) + listAt(i))};
    };
    const TileMatrices xs = matrices(0, x, tileRows * s.k, s.factors),
                       ws = matrices(1, w, s.k * s.n, s.factors),
                       ys = matrices(2, y, tileRows * s.n, s.result);
    cuda::launch(aimTilesKernel, cuda::blocksFor(tiles), cuda::kThreads, 0,
                 stream, offsets, int(s.groups), int(tiles), int(tileRows), xs,
                 ws, ys);
    const float alpha = 1, beta = 0;
    const cudaDataType_t type = cudaTypeOf(s.factors);
    // cuBLAS is column-major, so it computes the transpose.
    cuda::queue(stream, [&] {
      PARTITA_CHECK(cublasGemmBatchedEx(
          cublasOf(stream, workspace, kLibraryBytes),
          s.transW ? CUBLAS_OP_T : CUBLAS_OP_N, CUBLAS_OP_N, int(s.n),
          int(tileRows), int(s.k), &alpha, ws.list, type,
          int(s.transW ? s.k : s.n), xs.list, type, int(s.k), &beta, ys.list,
          cudaTypeOf(s.result), int(s.n), int(tiles), sums,
          CUBLAS_GEMM_DEFAULT));
    });
  }

private:
  /// cuBLAS would otherwise allocate its workspace, also inside a graph.
  static constexpr std::size_t kLibraryBytes = std::size_t(4) << 20;

  std::size_t listAt(int i) const {
    return kLibraryBytes + i * aligned(tiles * sizeof(void *));
  }

  GroupedSizes s;
  std::int64_t tileRows, tiles;
  cublasComputeType_t sums;
};

} // namespace

std::shared_ptr<const GroupedMatmul>
kernels::cublasGrouped(Device &device, const GroupedSizes &sizes,
                       std::int64_t tileRows, bool tf32) {
  prepareCublas(device);
  return std::make_shared<CublasGrouped>(sizes, tileRows, tf32);
}
