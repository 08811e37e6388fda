//===- LtProduct.h - One matrix product as cuBLASLt sees it -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Descriptors, and the first few algorithms by cuBLASLt's estimate. Their
// order is the same for every run on one kind of GPU.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_LTPRODUCT_H
#define PARTITA_KERNELS_CUDA_LTPRODUCT_H

#include "Libraries.h"
#include "partita/kernels.h"

#include <algorithm>
#include <memory>
#include <optional>

namespace partita::kernels {

/// Descriptors, destroyed with their owner.
struct DestroyLtDescriptor {
  void operator()(cublasLtMatmulDescOpaque_t *product) const {
    cublasLtMatmulDescDestroy(product);
  }
  void operator()(cublasLtMatrixLayoutOpaque_t *layout) const {
    cublasLtMatrixLayoutDestroy(layout);
  }
  void operator()(cublasLtMatmulPreferenceOpaque_t *preference) const {
    cublasLtMatmulPreferenceDestroy(preference);
  }
};
template <typename Opaque>
using LtDescriptor = std::unique_ptr<Opaque, DestroyLtDescriptor>;

/// A product without empty dimensions, all below 2^31.
class LtProduct {
public:
  /// Factors have elements of `type`, bias and result of `result`; sums are in
  /// single precision. Nothing where cuBLASLt has no algorithm.
  static std::optional<LtProduct> make(cublasLtHandle_t handle,
                                       const MatmulSizes &sizes,
                                       Epilogue epilogue, cudaDataType_t type,
                                       cudaDataType_t result);

  /// This suffices for every algorithm, so that `select` moves nothing that
  /// lies behind the workspace.
  std::size_t workspaceBytes() const { return bytes; }

  /// Takes the algorithm at this place in cuBLASLt's list, or else the last.
  /// Returns its place.
  int select(int choice) {
    return selected = std::min(choice, int(algorithms.size()) - 1);
  }

  /// Queues the product. All pointers are aligned as those of a workspace or to
  /// `kAlignment` bytes; `bias` is for epilogues that add one.
  void run(cublasLtHandle_t handle, cudaStream_t stream, const void *a,
           const void *b, const void *bias, void *workspace, void *y,
           Store store) const;

  /// What tensors are aligned to: the widest access of a GPU's thread.
  static constexpr std::uint32_t kAlignment = 16;

private:
  LtProduct(const MatmulSizes &sizes, Epilogue epilogue, cudaDataType_t type,
            cudaDataType_t result);
  bool choose(cublasLtHandle_t handle, bool isResultShort);

  float alpha;
  bool hasBias;
  LtDescriptor<cublasLtMatmulDescOpaque_t> product;
  LtDescriptor<cublasLtMatrixLayoutOpaque_t> aLayout, bLayout, yLayout;
  std::vector<cublasLtMatmulAlgo_t> algorithms;
  int selected = 0;
  std::size_t bytes = 0;
};

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_LTPRODUCT_H
