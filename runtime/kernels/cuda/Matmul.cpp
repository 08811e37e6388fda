//===- Matmul.cpp - Matrix products by cuBLASLt -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What cuBLASLt computes, and what is left: results without elements, sums of
// nothing, and epilogues that it does not have for a product.
//
//===----------------------------------------------------------------------===//

#include "../LibraryCalls.h"
#include "Fill.h"
#include "KernelState.h"
#include "LtProduct.h"
#include "base/Routes.h"
#include "partita/half.h"

#include <limits>
#include <optional>

using namespace partita;
using namespace partita::kernels;

namespace {
struct MatmulState final : Kernel::State {
  /// None where the result is empty or a sum of nothing.
  std::optional<LtProduct> product;
  /// What is done behind the product.
  Epilogue rest = Epilogue::none;
  Route route = Route::matmul;
  std::int64_t rows = 0, width = 0;
  bool accumulate = false;
  DType result = DType::f32;
  /// cuBLASLt's bias has the type of the result. One of 16 bits lies in front
  /// of its workspace.
  std::size_t biasBytes = 0;
  std::shared_ptr<void> watch;
};
} // namespace

static std::unique_ptr<Kernel::State>
prepare(Device &device, const MatmulSizes &given, Epilogue epilogue,
        DType factors = DType::f32, DType result = DType::f32) {
  checkMatmul("matmul", given);
  auto state = std::make_unique<MatmulState>();
  state->rest = epilogue;
  state->result = result;
  state->rows = given.batch * given.m;
  state->width = given.n;
  state->accumulate = given.accumulate;
  if (state->rows * state->width == 0 || given.k == 0)
    return state;
  MatmulSizes sizes = given;
  // Matrices that lie behind each other and share b are one tall matrix.
  if (sizes.batch > 1 && sizes.strideB == 0 && !sizes.transA &&
      sizes.strideA == sizes.m * sizes.k) {
    sizes.m *= sizes.batch;
    sizes.batch = 1;
  }
  std::string what = "the product of " +
                     toString({sizes.batch, sizes.m, sizes.k}) + " and " +
                     toString({sizes.batch, sizes.k, sizes.n});
  for (std::int64_t size : {sizes.batch, sizes.m, sizes.n, sizes.k})
    if (size > std::numeric_limits<std::int32_t>::max())
      refuse("matmul", "found " + what +
                           ", expected sizes below 2^31; split the tensors "
                           "over more ranks");
  cublasLtHandle_t handle = cublasLtOf(device);
  if (epilogue == Epilogue::none || !isAvoided(Route::matmulEpilogue))
    state->product = LtProduct::make(handle, sizes, epilogue,
                                     cudaTypeOf(factors), cudaTypeOf(result));
  if (state->product)
    state->rest = Epilogue::none;
  else if (epilogue != Epilogue::none)
    state->product = LtProduct::make(handle, sizes, Epilogue::none,
                                     cudaTypeOf(factors), cudaTypeOf(result));
  if (!state->product)
    refuse("matmul", "cuBLASLt has no algorithm for " + what +
                         "; split the tensors over more ranks, or take another "
                         "batch");
  if (epilogue != Epilogue::none)
    state->route = state->rest == epilogue ? Route::matmulBiasKernel
                                           : Route::matmulEpilogue;
  if (result != DType::f32 && state->rest != epilogue)
    state->biasBytes =
        aligned(static_cast<std::size_t>(sizes.n) * sizeOf(result));
  state->workspace = state->biasBytes + state->product->workspaceBytes();

  MatmulCall call{given, epilogue, factors, result};
  auto select = [&product = *state->product, call] {
    return product.select(engineChoiceOf(call));
  };
  call.engine = "cuBLASLt's choice " + std::to_string(select() + 1);
  libraryCalls().emplace_back(call);
  state->watch = watchChoices(select);
  return reserved(device, std::move(state));
}

static void multiply(Stream &stream, const MatmulState &matmul, const void *a,
                     const void *b, const void *bias, void *y, Store store) {
  takeRoute(Route::matmul);
  takeRoute(matmul.route);
  auto *space = static_cast<std::byte *>(workspace(stream, matmul.workspace));
  if (matmul.biasBytes > 0) {
    convert(stream, matmul.width, DType::f32, bias, matmul.result, space);
    bias = space;
  }
  cuda::queue(stream, [&] {
    matmul.product->run(cublasLtOf(stream.device), cuda::nativeStream(stream),
                        a, b, bias, space + matmul.biasBytes, y, store);
  });
}

static void run(Stream &stream, const MatmulState &matmul, const void *a,
                const void *b, const float *bias, void *y,
                std::optional<Store> given = {}) {
  Store store =
      given.value_or(matmul.accumulate ? Store::add : Store::overwrite);
  checkStore("matmul", store, matmul.accumulate);
  stream.run("matmul", [&] {
    std::int64_t count = matmul.rows * matmul.width;
    if (matmul.product)
      multiply(stream, matmul, a, b, bias, y, store);
    else if (store == Store::overwrite && count > 0)
      cuda::queue(stream, [&] {
        PARTITA_CHECK(cudaMemsetAsync(
            y, 0, static_cast<std::size_t>(count) * sizeOf(matmul.result),
            cuda::nativeStream(stream)));
      });
    if (matmul.rest != Epilogue::none)
      addBias(stream, bias, matmul.rest == Epilogue::biasRelu, matmul.result, y,
              count, matmul.width);
  });
}

static void runOnto(Stream &stream, const MatmulState &matmul, const void *a,
                    const void *b, Addend c, void *y) {
  if (c.data != y)
    Copy(stream.device,
         matmul.rows * matmul.width * sizeOf(matmul.result))(stream, c.data, y);
  run(stream, matmul, a, b, /*bias=*/nullptr, y, Store::add);
}

void Matmul::operator()(Stream &stream, const float *a, const float *b,
                        Addend c, float *y) const {
  runOnto(stream, as<MatmulState>(state), a, b, c, y);
}

void HalfMatmul::operator()(Stream &stream, const void *a, const void *b,
                            Addend c, void *y) const {
  runOnto(stream, as<MatmulState>(state), a, b, c, y);
}

Matmul::Matmul(Device &device, const MatmulSizes &sizes, Epilogue epilogue)
    : Kernel(prepare(device, sizes, epilogue)) {}

void Matmul::operator()(Stream &stream, const float *a, const float *b,
                        float *y) const {
  (*this)(stream, a, b, /*bias=*/nullptr, y);
}

void Matmul::operator()(Stream &stream, const float *a, const float *b,
                        const float *bias, float *y) const {
  run(stream, as<MatmulState>(state), a, b, bias, y);
}

void Matmul::operator()(Stream &stream, const float *a, const float *b,
                        float *y, Store store) const {
  run(stream, as<MatmulState>(state), a, b, /*bias=*/nullptr, y, store);
}

static DType checked(DType factors, DType result) {
  checkFactors("matmul", factors);
  checkResult("matmul", factors, result);
  return factors;
}

HalfMatmul::HalfMatmul(Device &device, const MatmulSizes &sizes, DType factors,
                       Epilogue epilogue, DType result)
    : Kernel(
          prepare(device, sizes, epilogue, checked(factors, result), result)) {}

void HalfMatmul::operator()(Stream &stream, const void *a, const void *b,
                            void *y) const {
  (*this)(stream, a, b, /*bias=*/nullptr, y);
}

void HalfMatmul::operator()(Stream &stream, const void *a, const void *b,
                            const float *bias, void *y) const {
  run(stream, as<MatmulState>(state), a, b, bias, y);
}

void HalfMatmul::operator()(Stream &stream, const void *a, const void *b,
                            void *y, Store store) const {
  run(stream, as<MatmulState>(state), a, b, /*bias=*/nullptr, y, store);
}
