//===- LtProduct.cpp - One matrix product as cuBLASLt sees it ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// cuBLASLt stores matrices by column. The row-major matrix y [m, n] is, read by
// column, its transpose [n, m]; so the product asked for is y' = b' a', and the
// flags of a and b keep their meaning. A bias for each column of y is one for
// each row of y', which is what cuBLASLt adds.
//
//===----------------------------------------------------------------------===//

#include "LtProduct.h"

#include "base/Routes.h"

using namespace partita;
using namespace partita::kernels;

/// What one product may use beside its tensors: enough for every algorithm that
/// cuts long sums.
static constexpr std::uint64_t kMostWorkspace = std::uint64_t(32) << 20;

template <typename T>
static void set(cublasLtMatmulDesc_t product,
                cublasLtMatmulDescAttributes_t attribute, const T &value) {
  PARTITA_CHECK(cublasLtMatmulDescSetAttribute(product, attribute, &value,
                                               sizeof(value)));
}

template <typename T>
static void set(cublasLtMatrixLayout_t layout,
                cublasLtMatrixLayoutAttribute_t attribute, const T &value) {
  PARTITA_CHECK(cublasLtMatrixLayoutSetAttribute(layout, attribute, &value,
                                                 sizeof(value)));
}

template <typename T>
static void set(cublasLtMatmulPreference_t preference,
                cublasLtMatmulPreferenceAttributes_t attribute,
                const T &value) {
  PARTITA_CHECK(cublasLtMatmulPreferenceSetAttribute(preference, attribute,
                                                     &value, sizeof(value)));
}

/// Dense matrices of `rows` by `columns`, stored by column, `stride` elements
/// from one to the next.
static LtDescriptor<cublasLtMatrixLayoutOpaque_t>
makeLayout(cudaDataType_t type, std::int64_t rows, std::int64_t columns,
           std::int64_t batch, std::int64_t stride) {
  cublasLtMatrixLayout_t made = nullptr;
  PARTITA_CHECK(
      cublasLtMatrixLayoutCreate(&made, type, static_cast<std::uint64_t>(rows),
                                 static_cast<std::uint64_t>(columns), rows));
  LtDescriptor<cublasLtMatrixLayoutOpaque_t> layout(made);
  set(made, CUBLASLT_MATRIX_LAYOUT_BATCH_COUNT,
      static_cast<std::int32_t>(batch));
  set(made, CUBLASLT_MATRIX_LAYOUT_STRIDED_BATCH_OFFSET, stride);
  return layout;
}

static cublasLtEpilogue_t nativeEpilogue(Epilogue epilogue) {
  switch (epilogue) {
  case Epilogue::none:
    break;
  case Epilogue::bias:
    return CUBLASLT_EPILOGUE_BIAS;
  case Epilogue::biasRelu:
    return CUBLASLT_EPILOGUE_RELU_BIAS;
  }
  return CUBLASLT_EPILOGUE_DEFAULT;
}

/// CUBLAS_COMPUTE_32F never rounds to TF32.
static LtDescriptor<cublasLtMatmulDescOpaque_t>
makeProduct(const MatmulSizes &sizes, Epilogue epilogue, cudaDataType_t type) {
  cublasComputeType_t sums = sizes.tf32 && type == CUDA_R_32F
                                 ? CUBLAS_COMPUTE_32F_FAST_TF32
                                 : CUBLAS_COMPUTE_32F;
  cublasLtMatmulDesc_t made = nullptr;
  PARTITA_CHECK(cublasLtMatmulDescCreate(&made, sums, CUDA_R_32F));
  LtDescriptor<cublasLtMatmulDescOpaque_t> product(made);
  auto operation = [](bool transposed) {
    return static_cast<std::int32_t>(transposed ? CUBLAS_OP_T : CUBLAS_OP_N);
  };
  set(made, CUBLASLT_MATMUL_DESC_TRANSA, operation(sizes.transB));
  set(made, CUBLASLT_MATMUL_DESC_TRANSB, operation(sizes.transA));
  set(made, CUBLASLT_MATMUL_DESC_EPILOGUE,
      static_cast<std::uint32_t>(nativeEpilogue(epilogue)));
  return product;
}

LtProduct::LtProduct(const MatmulSizes &sizes, Epilogue epilogue,
                     cudaDataType_t type, cudaDataType_t result)
    : alpha(sizes.alpha), hasBias(epilogue != Epilogue::none),
      product(makeProduct(sizes, epilogue, type)),
      aLayout(makeLayout(type, sizes.transA ? sizes.m : sizes.k,
                         sizes.transA ? sizes.k : sizes.m, sizes.batch,
                         sizes.strideA)),
      bLayout(makeLayout(type, sizes.transB ? sizes.k : sizes.n,
                         sizes.transB ? sizes.n : sizes.k, sizes.batch,
                         sizes.strideB)),
      yLayout(makeLayout(result, sizes.n, sizes.m, sizes.batch,
                         sizes.m * sizes.n)) {}

std::optional<LtProduct> LtProduct::make(cublasLtHandle_t handle,
                                         const MatmulSizes &sizes,
                                         Epilogue epilogue, cudaDataType_t type,
                                         cudaDataType_t result) {
  LtProduct product(sizes, epilogue, type, result);
  if (product.choose(handle, result != CUDA_R_32F))
    return product;
  return std::nullopt;
}

bool LtProduct::choose(cublasLtHandle_t handle, bool isResultShort) {
  cublasLtMatmulPreference_t made = nullptr;
  PARTITA_CHECK(cublasLtMatmulPreferenceCreate(&made));
  LtDescriptor<cublasLtMatmulPreferenceOpaque_t> preference(made);
  set(made, CUBLASLT_MATMUL_PREF_MAX_WORKSPACE_BYTES, kMostWorkspace);
  // The other schemes keep the parts of a long sum in the type of the result.
  if (isResultShort)
    set(made, CUBLASLT_MATMUL_PREF_REDUCTION_SCHEME_MASK,
        std::uint32_t(CUBLASLT_REDUCTION_SCHEME_COMPUTE_TYPE));
  for (auto alignment : {CUBLASLT_MATMUL_PREF_MIN_ALIGNMENT_A_BYTES,
                         CUBLASLT_MATMUL_PREF_MIN_ALIGNMENT_B_BYTES,
                         CUBLASLT_MATMUL_PREF_MIN_ALIGNMENT_C_BYTES,
                         CUBLASLT_MATMUL_PREF_MIN_ALIGNMENT_D_BYTES})
    set(made, alignment, kAlignment);
  // Of the bias only the address tells how it is aligned; nobody reads there.
  if (hasBias)
    set(product.get(), CUBLASLT_MATMUL_DESC_BIAS_POINTER,
        reinterpret_cast<const void *>(std::uintptr_t(kAlignment)));
  cublasLtMatmulHeuristicResult_t found[kMostEngineChoices] = {};
  int count = 0;
  cublasStatus_t status = cublasLtMatmulAlgoGetHeuristic(
      handle, product.get(), bLayout.get(), aLayout.get(), yLayout.get(),
      yLayout.get(), made, kMostEngineChoices, found, &count);
  if (status == CUBLAS_STATUS_NOT_SUPPORTED)
    return false;
  cuda::check(status, "cublasLtMatmulAlgoGetHeuristic");
  for (int i = 0; i < count; ++i)
    if (found[i].state == CUBLAS_STATUS_SUCCESS) {
      algorithms.push_back(found[i].algo);
      bytes = std::max(bytes, found[i].workspaceSize);
    }
  return !algorithms.empty();
}

void LtProduct::run(cublasLtHandle_t handle, cudaStream_t stream, const void *a,
                    const void *b, const void *bias, void *workspace, void *y,
                    Store store) const {
  // With a beta of 0 the library does not read y.
  const float beta = store == Store::add ? 1.0f : 0.0f;
  if (hasBias)
    set(product.get(), CUBLASLT_MATMUL_DESC_BIAS_POINTER, bias);
  PARTITA_CHECK(cublasLtMatmul(handle, product.get(), &alpha, b, bLayout.get(),
                               a, aLayout.get(), &beta, y, yLayout.get(), y,
                               yLayout.get(), &algorithms[selected], workspace,
                               bytes, stream));
}
