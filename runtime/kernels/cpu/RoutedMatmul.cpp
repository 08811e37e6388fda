//===- RoutedMatmul.cpp - Matmuls with the matrices of experts ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A thread takes an expert, copies its rows together and calls sgemm, whose
// sizes may change from call to call. Factors of bf16 become floats on the way.
//
//===----------------------------------------------------------------------===//

#include "KernelState.h"
#include "OneDnn.h"
#include "Simd.h"
#include "partita/experts.h"

#include <numeric>

using namespace partita;
using namespace partita::kernels;

namespace {

/// sgemm packs an expert's matrix in each call, which this many rows repay.
constexpr std::int64_t kMostRows = 512;

/// The rows of the held experts, sorted stably by expert.
struct SortedRows {
  /// Expert e has the places from `offsets[e]` to `offsets[e + 1]`.
  std::int64_t *offsets;
  std::int64_t *rowAt;
  /// It is -1 for the rows of experts that are held elsewhere.
  std::int64_t *placeOf;
};

struct RoutedState final : Kernel::State {
  RoutedState(const char *kernel, const RoutedSizes &sizes, bool isGrad)
      : sizes(sizes), rows(sizes.tokens * sizes.choices),
        pieceRows(std::min(rows, kMostRows)) {
    checkRouted(kernel, sizes, /*hasF16=*/false);
    bool widensMatrix = !isGrad && sizes.factors != DType::f32;
    sortBytes =
        cacheLines((sizes.experts + 2 + 2 * rows) * sizeof(std::int64_t));
    termBytes = isGrad || sizes.yPerChoice
                    ? 0
                    : cacheLines(rows * sizes.n * sizeof(float));
    threadBytes =
        cacheLines(sizeof(float) * (pieceRows * (sizes.k + sizes.n) +
                                    (widensMatrix ? sizes.k * sizes.n : 0)));
    workspace = bytes();
  }

  std::size_t bytes() const {
    return sortBytes + termBytes + threadBytes * maxThreads();
  }
  float *termsIn(std::byte *space) const {
    return reinterpret_cast<float *>(space + sortBytes);
  }
  float *scratchIn(std::byte *space, int thread) const {
    return reinterpret_cast<float *>(space + sortBytes + termBytes +
                                     thread * threadBytes);
  }

  SortedRows sort(const std::int64_t *chosen, std::byte *space) const;
  /// Copies the rows at `count` places of x or dy behind each other, as floats.
  void gather(const void *tensor, std::int64_t width, bool isPerChoice,
              const std::int64_t *rowAt, std::int64_t count, float *to) const;
  /// Calls `body(expert, thread)`. Where one expert has most of the work, they
  /// take turns and sgemm uses all threads.
  template <typename Body>
  void forEachExpert(const SortedRows &sorted, const Body &body) const;

  void multiply(const void *x, const void *w, const std::int64_t *chosen,
                void *y) const;
  void addUp(const SortedRows &sorted, const float *terms, void *y) const;
  void gradient(const void *x, const void *dy, const std::int64_t *chosen,
                float *dw, Store store) const;

  RoutedSizes sizes;
  std::int64_t rows, pieceRows;
  std::size_t sortBytes = 0, termBytes = 0, threadBytes = 0;
};

template <typename From, typename To>
void copyRow(const From *from, To *to, std::int64_t width) {
  forEachVector(width, [=](std::int64_t i, auto lanes) {
    store(to + i, load(from + i, lanes), lanes);
  });
}

/// Calls visit(y) with a pointer to the elements of `type`, f32 or bf16.
template <typename Visit>
void withResult(DType type, void *y, const Visit &visit) {
  if (type == DType::bf16)
    visit(static_cast<bfloat16 *>(y));
  else
    visit(static_cast<float *>(y));
}

} // namespace

SortedRows RoutedState::sort(const std::int64_t *chosen,
                             std::byte *space) const {
  auto *offsets = reinterpret_cast<std::int64_t *>(space);
  std::int64_t *rowAt = offsets + sizes.experts + 2, *placeOf = rowAt + rows;
  auto isHeld = [&](std::int64_t row) {
    return chosen[row] >= sizes.first &&
           chosen[row] < sizes.first + sizes.experts;
  };
  // Counts lie two ahead, so that placing the rows leaves the offsets behind.
  std::fill_n(offsets, sizes.experts + 2, 0);
  for (std::int64_t row = 0; row < rows; ++row)
    if (isHeld(row))
      ++offsets[chosen[row] - sizes.first + 2];
  std::partial_sum(offsets, offsets + sizes.experts + 2, offsets);
  for (std::int64_t row = 0; row < rows; ++row) {
    placeOf[row] = isHeld(row) ? offsets[chosen[row] - sizes.first + 1]++ : -1;
    if (isHeld(row))
      rowAt[placeOf[row]] = row;
  }
  return {offsets, rowAt, placeOf};
}

void RoutedState::gather(const void *tensor, std::int64_t width,
                         bool isPerChoice, const std::int64_t *rowAt,
                         std::int64_t count, float *to) const {
  std::int64_t sharing = isPerChoice ? 1 : sizes.choices;
  withElements(sizes.factors, tensor, [&](const auto *from) {
    for (std::int64_t i = 0; i < count; ++i)
      copyRow(from + rowAt[i] / sharing * width, to + i * width, width);
  });
}

template <typename Body>
void RoutedState::forEachExpert(const SortedRows &sorted,
                                const Body &body) const {
  std::int64_t all = sorted.offsets[sizes.experts], most = 0;
  for (std::int64_t expert = 0; expert < sizes.experts; ++expert)
    most = std::max(most, sorted.offsets[expert + 1] - sorted.offsets[expert]);
  bool isSpread = most * maxThreads() <= all;
  parallelTasks(sizes.experts, isSpread ? all * sizes.k * sizes.n : 0, body);
}

void RoutedState::multiply(const void *x, const void *w,
                           const std::int64_t *chosen, void *y) const {
  const std::int64_t k = sizes.k, n = sizes.n;
  auto *space = static_cast<std::byte *>(kernels::workspace(bytes()));
  SortedRows sorted = sort(chosen, space);
  forEachExpert(sorted, [&](std::int64_t expert, int thread) {
    std::int64_t begin = sorted.offsets[expert],
                 end = sorted.offsets[expert + 1];
    float *in = scratchIn(space, thread), *out = in + pieceRows * k,
          *widened = out + pieceRows * n;
    const float *matrix = widened;
    if (sizes.factors == DType::f32)
      matrix = static_cast<const float *>(w) + expert * k * n;
    else if (begin < end)
      copyRow(static_cast<const bfloat16 *>(w) + expert * k * n, widened,
              k * n);
    for (; begin < end; begin += pieceRows) {
      std::int64_t count = std::min(pieceRows, end - begin);
      const std::int64_t *rowAt = sorted.rowAt + begin;
      gather(x, k, sizes.xPerChoice, rowAt, count, in);
      sgemm({1, count, n, k, /*transA=*/false, sizes.transW}, in, matrix,
            sizes.yPerChoice ? out : termsIn(space) + begin * n);
      withResult(sizes.result, y, [&](auto *to) {
        for (std::int64_t i = 0; sizes.yPerChoice && i < count; ++i)
          copyRow(out + i * n, to + rowAt[i] * n, n);
      });
    }
  });
  if (!sizes.yPerChoice)
    return addUp(sorted, termsIn(space), y);
  auto rowBytes = n * static_cast<std::int64_t>(sizeOf(sizes.result));
  for (std::int64_t row = 0; row < rows; ++row)
    if (sorted.placeOf[row] < 0)
      std::fill_n(static_cast<std::byte *>(y) + row * rowBytes, rowBytes,
                  std::byte());
}

/// Adds the rows of each token in the order of its choices.
void RoutedState::addUp(const SortedRows &sorted, const float *terms,
                        void *y) const {
  const std::int64_t n = sizes.n, choices = sizes.choices;
  withResult(sizes.result, y, [&](auto *to) {
    parallelFor(sizes.tokens, choices * n,
                [&](std::int64_t begin, std::int64_t end, int) {
                  for (std::int64_t token = begin; token < end; ++token) {
                    const std::int64_t *places =
                        sorted.placeOf + token * choices;
                    forEachVector(n, [&](std::int64_t i, auto lanes) {
                      Vector sum{};
                      for (std::int64_t choice = 0; choice < choices; ++choice)
                        if (places[choice] >= 0)
                          sum += load(terms + places[choice] * n + i, lanes);
                      store(to + token * n + i, sum, lanes);
                    });
                  }
                });
  });
}

void RoutedState::gradient(const void *x, const void *dy,
                           const std::int64_t *chosen, float *dw,
                           Store store) const {
  const std::int64_t k = sizes.k, n = sizes.n;
  auto *space = static_cast<std::byte *>(kernels::workspace(bytes()));
  SortedRows sorted = sort(chosen, space);
  forEachExpert(sorted, [&](std::int64_t expert, int thread) {
    std::int64_t begin = sorted.offsets[expert],
                 end = sorted.offsets[expert + 1];
    float *in = scratchIn(space, thread), *out = in + pieceRows * k,
          *matrix = dw + expert * k * n;
    MatmulSizes product{1, sizes.transW ? n : k, sizes.transW ? k : n, 0,
                        /*transA=*/true};
    product.accumulate = store == Store::add;
    if (begin == end && !product.accumulate)
      std::fill_n(matrix, k * n, 0.0f);
    for (; begin < end; begin += pieceRows) {
      product.k = std::min(pieceRows, end - begin);
      gather(x, k, sizes.xPerChoice, sorted.rowAt + begin, product.k, in);
      gather(dy, n, sizes.yPerChoice, sorted.rowAt + begin, product.k, out);
      sgemm(product, sizes.transW ? out : in, sizes.transW ? in : out, matrix);
      product.accumulate = true;
    }
  });
}

RoutedMatmul::RoutedMatmul(Device &, const RoutedSizes &sizes)
    : Kernel(reserved(std::make_unique<RoutedState>("routed matmul", sizes,
                                                    /*isGrad=*/false))) {}

void RoutedMatmul::operator()(Stream &stream, const void *x, const void *w,
                              const std::int64_t *chosen, void *y) const {
  const auto *routed = &as<RoutedState>(state);
  stream.run("routed matmul", [=] { routed->multiply(x, w, chosen, y); });
}

RoutedMatmulGrad::RoutedMatmulGrad(Device &, const RoutedSizes &sizes)
    : Kernel(reserved(std::make_unique<RoutedState>("routed matmul gradient",
                                                    sizes, /*isGrad=*/true))) {}

void RoutedMatmulGrad::operator()(Stream &stream, const void *x, const void *dy,
                                  const std::int64_t *chosen, float *dw,
                                  Store store) const {
  const auto *routed = &as<RoutedState>(state);
  stream.run("routed matmul gradient",
             [=] { routed->gradient(x, dy, chosen, dw, store); });
}
