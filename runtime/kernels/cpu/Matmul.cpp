//===- Matmul.cpp - Matrix products by oneDNN -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// One oneDNN product over strided operands, so transposes and broadcasts cost
// nothing beforehand. The relu is a loop of ours: oneDNN's turns NaN into 0,
// which would hide that a training has diverged.
//
//===----------------------------------------------------------------------===//

#include "OneDnn.h"
#include "Product.h"
#include "Simd.h"
#include "base/Notes.h"

#include <cstring>
#include <optional>

using namespace partita;
using namespace partita::kernels;
using Slot = OneDnnSequence::Slot;

namespace {
struct MatmulState final : Product {
  MatmulState(const MatmulSizes &sizes, Epilogue epilogue, DType resultType)
      : sizes(sizes), hasBias(epilogue != Epilogue::none),
        relu(epilogue == Epilogue::biasRelu), resultType(resultType) {}

  void run(const void *a, const void *b, const float *bias,
           void *y) const override;
  std::size_t bytes() const override {
    return std::max(sequence ? sequence->workspaceBytes() : 0,
                    packing ? packing->workspaceBytes() : 0);
  }
  template <typename Element> void follow(const float *bias, Element *y) const;
  /// oneDNN would multiply the bias by alpha.
  bool fusesBias() const { return hasBias && sizes.alpha == 1.0f; }
  std::optional<OneDnnSequence> sequenceOf(DType factors, bool packs) const;

  MatmulSizes sizes;
  /// Neither where the result is empty or a sum of nothing.
  std::optional<OneDnnSequence> sequence;
  bool usesSgemm = false;
  /// This takes their place where the packed form of b can be kept.
  std::optional<OneDnnSequence> packing;
  bool hasBias, relu;
  DType resultType;
};
} // namespace

/// Adds any bias to each row and takes the maximum with 0, where NaN stays NaN.
template <typename Element>
void MatmulState::follow(const float *bias, Element *y) const {
  parallelFor(sizes.batch * sizes.m, sizes.n,
              [&](std::int64_t begin, std::int64_t end, int) {
                for (std::int64_t i = begin; i < end; ++i) {
                  Element *row = y + i * sizes.n;
                  forEachVector(sizes.n, [&](std::int64_t j, auto lanes) {
                    Vector sum = load(row + j, lanes);
                    if (bias)
                      sum += load(bias + j, lanes);
                    if (relu)
                      sum = sum < 0.0f ? Vector{} : sum;
                    store(row + j, sum, lanes);
                  });
                }
              });
}

void MatmulState::run(const void *a, const void *b, const float *bias,
                      void *y) const {
  const void *tensors[] = {a, b, y, bias};
  const auto &primitive =
      packing && packing->keepsPacked(tensors) ? packing : sequence;
  if (primitive) {
    primitive->run(tensors);
  } else if (usesSgemm) {
    gemm(sizes, static_cast<const float *>(a), static_cast<const float *>(b),
         static_cast<float *>(y));
  } else if (!sizes.accumulate) {
    std::fill_n(static_cast<float *>(y), sizes.batch * sizes.m * sizes.n, 0.0f);
  }
  if (!hasBias || (primitive && fusesBias()))
    bias = nullptr;
  if (!bias && !relu)
    return;
  if (resultType == DType::bf16)
    follow(bias, static_cast<bfloat16 *>(y));
  else
    follow(bias, static_cast<float *>(y));
}

/// One operand of [batch, rows, columns]; `stride` 0 shares one matrix.
static dnnl::memory::desc operandDesc(std::int64_t batch, std::int64_t rows,
                                      std::int64_t columns, bool transposed,
                                      std::int64_t stride, DType type) {
  std::int64_t matrices = stride == 0 ? 1 : batch;
  // A batch of one needs some stride that does not overlap.
  std::int64_t apart = matrices == 1 ? rows * columns : stride;
  if (transposed)
    return stridedDesc({matrices, rows, columns}, {apart, 1, rows}, type);
  return stridedDesc({matrices, rows, columns}, {apart, columns, 1}, type);
}

/// Returns oneDNN's primitive, unless it has no fast code for bf16. If it
/// `packs`, oneDNN chooses the layout of b, as it does for single matrices.
std::optional<OneDnnSequence> MatmulState::sequenceOf(DType factors,
                                                      bool packs) const {
  auto desc = [&](std::int64_t rows, std::int64_t columns, bool transposed,
                  std::int64_t stride, DType type) {
    return packs ? matrixDesc(rows, columns, transposed, type)
                 : operandDesc(sizes.batch, rows, columns, transposed, stride,
                               type);
  };
  auto a = desc(sizes.m, sizes.k, sizes.transA, sizes.strideA, factors);
  auto b = desc(sizes.k, sizes.n, sizes.transB, sizes.strideB, factors);
  auto y = desc(sizes.m, sizes.n, false, sizes.m * sizes.n, resultType);
  auto bias = fusesBias() ? desc(1, sizes.n, false, 0, DType::f32)
                          : dnnl::memory::desc();
  bool isOptional = packs || factors != DType::f32;
  try {
    OneDnnPrimitive product =
        makeMatmul(a, packs ? anyDesc({sizes.k, sizes.n}, factors) : b, y,
                   sizes.alpha, sizes.accumulate, bias);
    // Only the brgemm kernels have a layout that is worth a copy.
    if ((isOptional && product.isReference()) ||
        (packs && !product.implementation.starts_with("brg")))
      return std::nullopt;
    OneDnnSequence result;
    Slot left = result.addTensor(a), right = result.addTensor(b);
    if (packs)
      right = result.packed(right, product.w, /*isOnlyKept=*/true);
    std::vector<std::pair<int, Slot>> arguments = {
        {DNNL_ARG_SRC, left},
        {DNNL_ARG_WEIGHTS, right},
        {DNNL_ARG_DST, result.addTensor(y)}};
    if (fusesBias())
      arguments.push_back({DNNL_ARG_BIAS, result.addTensor(bias)});
    result.add(product, arguments);
    return result;
  } catch (const dnnl::error &error) {
    if (isOptional)
      return std::nullopt;
    throw Error("matmul: oneDNN refuses the product of " +
                toString({sizes.batch, sizes.m, sizes.k}) + " and " +
                toString({sizes.batch, sizes.k, sizes.n}) + ": " +
                error.what());
  }
}

/// Whether this is an Intel processor with AVX-512.
static bool isIntelServer() {
#ifdef __AVX512F__
  return __builtin_cpu_is("intel");
#else
  return false;
#endif
}

/// The primitive transposes `a` slowly, and cannot share a long sum among
/// threads. Small products would not repay sgemm's packing.
static bool suitsSgemm(const MatmulSizes &sizes) {
  if (sizes.batch != 1 || sizes.m * sizes.n * sizes.k < 1 << 24)
    return false;
  if (!isIntelServer())
    return sizes.transA;
  // There the primitive is also slower at a `b` that is not transposed.
  if (!sizes.transA)
    return !sizes.transB && sizes.m >= 64;
  // sgemm is slower for a tall and narrow result if the rows of `a` lie
  // multiples of 2 KiB apart.
  return sizes.m % 512 != 0 || sizes.n > 512 || sizes.m < 3 * sizes.n;
}

/// The product by oneDNN; null where it has no fast code for bf16.
static ProductPtr byOneDnn(const MatmulSizes &sizes, Epilogue epilogue,
                           ProductTypes types) {
  auto state = std::make_unique<MatmulState>(sizes, epilogue, types.result);
  state->usesSgemm = types.factors == DType::f32 && suitsSgemm(sizes);
  if (!state->usesSgemm) {
    state->sequence = state->sequenceOf(types.factors, /*packs=*/false);
    if (!state->sequence)
      return nullptr;
  }
  // Other products are not those of a layer's input and its weight.
  if (sizes.batch == 1 && !sizes.transA)
    state->packing = state->sequenceOf(types.factors, /*packs=*/true);
  return state;
}

ProductPtr kernels::prepareMatmul(const MatmulSizes &given, Epilogue epilogue,
                                  ProductTypes types) {
  MatmulSizes sizes = given;
  // Matrices that lie behind each other and share b are one tall matrix.
  if (sizes.batch > 1 && sizes.strideB == 0 && !sizes.transA &&
      sizes.strideA == sizes.m * sizes.k) {
    sizes.m *= sizes.batch;
    sizes.batch = 1;
  }
  std::int64_t count = sizes.batch * sizes.m * sizes.n;
  auto rounded = [&](ProductPtr floats) {
    return narrowed(std::move(floats), types.result, count, sizes.accumulate);
  };
  if (count == 0 || sizes.k == 0)
    return rounded(std::make_unique<MatmulState>(sizes, epilogue, DType::f32));
  if (types.factors == DType::f32)
    return byOneDnn(sizes, epilogue, types);
  if (oneDnnHasBf16()) {
    // A bias that is added behind the library needs the sums unrounded.
    if (epilogue == Epilogue::none || sizes.alpha == 1.0f)
      if (ProductPtr product = byOneDnn(sizes, epilogue, types))
        return product;
    if (ProductPtr product = byOneDnn(sizes, epilogue, {types.factors}))
      return rounded(std::move(product));
  }
  if (double(count) * double(sizes.k) >= kNotableProducts)
    noteOnce("matmuls in bf16 are converted to fp32, for which this CPU "
             "has faster kernels; use --precision fp32");
  return rounded(
      widened(prepareMatmul(sizes, epilogue, {}),
              (sizes.batch - 1) * sizes.strideA + sizes.m * sizes.k,
              (sizes.batch - 1) * sizes.strideB + sizes.k * sizes.n));
}

namespace {
/// A library fixes in advance whether it adds to the result.
struct StoredProducts final : Kernel::State {
  /// The second is null unless the sizes accumulate.
  ProductPtr overwriting, adding;
  std::size_t resultBytes = 0;

  Store usual() const { return adding ? Store::add : Store::overwrite; }
};
} // namespace

static std::unique_ptr<Kernel::State>
prepare(MatmulSizes sizes, Epilogue epilogue, ProductTypes types) {
  checkMatmul("matmul", sizes);
  libraryCalls().emplace_back(
      MatmulCall{sizes, epilogue, types.factors, types.result});
  auto state = std::make_unique<StoredProducts>();
  state->resultBytes = sizes.batch * sizes.m * sizes.n * sizeOf(types.result);
  if (sizes.accumulate)
    state->adding = prepareMatmul(sizes, epilogue, types);
  sizes.accumulate = false;
  state->overwriting = prepareMatmul(sizes, epilogue, types);
  state->workspace = std::max(state->overwriting->bytes(),
                              state->adding ? state->adding->bytes() : 0);
  return reserved(std::move(state));
}

static void run(Stream &stream, const StoredProducts &products, const void *a,
                const void *b, const float *bias, void *y,
                std::optional<Store> given = {}) {
  Store store = given.value_or(products.usual());
  checkStore("matmul", store, products.adding != nullptr);
  const Product &product =
      store == Store::add ? *products.adding : *products.overwriting;
  stream.run("matmul",
             [&product, a, b, bias, y] { product.run(a, b, bias, y); });
}

static void runOnto(Stream &stream, const StoredProducts &products,
                    const void *a, const void *b, Addend c, void *y) {
  if (std::size_t bytes = products.resultBytes; c.data != y && bytes > 0)
    stream.run("copy", [=] { std::memcpy(y, c.data, bytes); });
  run(stream, products, a, b, /*bias=*/nullptr, y, Store::add);
}

void Matmul::operator()(Stream &stream, const float *a, const float *b,
                        Addend c, float *y) const {
  runOnto(stream, as<StoredProducts>(state), a, b, c, y);
}

void HalfMatmul::operator()(Stream &stream, const void *a, const void *b,
                            Addend c, void *y) const {
  runOnto(stream, as<StoredProducts>(state), a, b, c, y);
}

Matmul::Matmul(Device &, const MatmulSizes &sizes, Epilogue epilogue)
    : Kernel(prepare(sizes, epilogue, {})) {}

void Matmul::operator()(Stream &stream, const float *a, const float *b,
                        float *y) const {
  run(stream, as<StoredProducts>(state), a, b, /*bias=*/nullptr, y);
}

void Matmul::operator()(Stream &stream, const float *a, const float *b,
                        const float *bias, float *y) const {
  run(stream, as<StoredProducts>(state), a, b, bias, y);
}

void Matmul::operator()(Stream &stream, const float *a, const float *b,
                        float *y, Store store) const {
  run(stream, as<StoredProducts>(state), a, b, /*bias=*/nullptr, y, store);
}

HalfMatmul::HalfMatmul(Device &, const MatmulSizes &sizes, DType factors,
                       Epilogue epilogue, DType result)
    : Kernel(prepare(sizes, epilogue, halfTypes("matmul", factors, result))) {}

void HalfMatmul::operator()(Stream &stream, const void *a, const void *b,
                            void *y) const {
  run(stream, as<StoredProducts>(state), a, b, /*bias=*/nullptr, y);
}

void HalfMatmul::operator()(Stream &stream, const void *a, const void *b,
                            const float *bias, void *y) const {
  run(stream, as<StoredProducts>(state), a, b, bias, y);
}

void HalfMatmul::operator()(Stream &stream, const void *a, const void *b,
                            void *y, Store store) const {
  run(stream, as<StoredProducts>(state), a, b, /*bias=*/nullptr, y, store);
}
