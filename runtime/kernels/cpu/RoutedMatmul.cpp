//===- RoutedMatmul.cpp - Matmuls with the matrices of experts ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A thread takes an expert, copies its rows together and calls a gemm, whose
// sizes may change from call to call. Factors of bf16 become floats on the way
// if the processor has no instructions for them.
//
//===----------------------------------------------------------------------===//

#include "OneDnn.h"
#include "Product.h"
#include "Simd.h"
#include "partita/experts.h"

#include <algorithm>
#include <numeric>

using namespace partita;
using namespace partita::kernels;

namespace {

/// A gemm packs an expert's matrix in each call, which this many rows repay.
constexpr std::int64_t kMostRows = 512;

/// Writes the `order` of SortChoices for the `experts` experts from number
/// `first` on. The rows of earlier experts come before theirs, and those of
/// later ones behind. `counts` has room for `experts + 2` numbers.
void sortChoices(const std::int64_t *chosen, std::int64_t rows,
                 std::int64_t first, std::int64_t experts, std::int64_t *counts,
                 std::int64_t *order) {
  auto countOf = [&](std::int64_t row) -> std::int64_t & {
    return counts[std::clamp<std::int64_t>(chosen[row] - first, -1, experts) +
                  1];
  };
  std::fill_n(counts, experts + 2, 0);
  for (std::int64_t row = 0; row < rows; ++row)
    ++countOf(row);
  std::partial_sum(counts, counts + experts + 2, counts);
  for (std::int64_t row = rows - 1; row >= 0; --row) {
    order[rows + row] = --countOf(row);
    order[order[rows + row]] = row;
  }
}

struct SortChoicesState final : Kernel::State {
  SortChoicesState(std::int64_t rows, std::int64_t limit)
      : rows(rows), limit(limit) {
    checkShape("sort of choices", {rows, limit});
    workspace = (limit + 2) * sizeof(std::int64_t);
  }
  std::int64_t rows, limit;
};

/// The rows, sorted stably by expert.
struct SortedRows {
  /// Held expert e has the places from `offsets[e]` to `offsets[e + 1]`.
  const std::int64_t *offsets, *rowAt, *placeOf;
  /// The places of all held experts.
  std::int64_t begin, end;

  bool isHeld(std::int64_t place) const {
    return place >= begin && place < end;
  }
};

struct RoutedState final : Kernel::State {
  RoutedState(const char *kernel, const RoutedSizes &sizes, bool isGrad)
      : sizes(sizes), rows(sizes.tokens * sizes.choices),
        pieceRows(std::min(rows, kMostRows)),
        keepsHalves(sizes.factors == DType::bf16 && oneDnnHasBf16()) {
    checkRouted(kernel, sizes, /*hasF16=*/false);
    bool widensMatrix = isGrad ? sizes.gradient != DType::f32
                               : sizes.factors != DType::f32 && !keepsHalves;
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

  /// Finds the held experts in `order`, which it computes if that is null.
  SortedRows sort(const std::int64_t *chosen, const std::int64_t *order,
                  std::byte *space) const;
  /// Copies the rows at `count` places of x or dy behind each other, into
  /// `room` for as many floats, and returns them.
  template <typename Factor>
  const Factor *gather(const void *tensor, std::int64_t width, bool isPerChoice,
                       const std::int64_t *rowAt, std::int64_t count,
                       void *room) const;
  /// Calls `body(expert, thread)`. Where one expert has most of the work, they
  /// take turns and the gemm uses all threads.
  template <typename Body>
  void forEachExpert(const SortedRows &sorted, const Body &body) const;

  /// `Factor` is the type that the gemm multiplies.
  template <typename Factor>
  void multiply(const void *x, const void *w, const std::int64_t *chosen,
                const std::int64_t *order, void *y) const;
  void addUp(const SortedRows &sorted, const float *terms, void *y) const;
  template <typename Factor>
  void gradient(const void *x, const void *dy, const std::int64_t *chosen,
                const std::int64_t *order, void *dw, Store store) const;

  RoutedSizes sizes;
  std::int64_t rows, pieceRows;
  bool keepsHalves;
  std::size_t sortBytes = 0, termBytes = 0, threadBytes = 0;
};

template <typename From, typename To>
void copyRow(const From *from, To *to, std::int64_t width) {
  if constexpr (std::is_same_v<From, To>)
    std::copy_n(from, width, to);
  else
    forEachVector(width, [=](std::int64_t i, auto lanes) {
      store(to + i, load(from + i, lanes), lanes);
    });
}

} // namespace

SortedRows RoutedState::sort(const std::int64_t *chosen,
                             const std::int64_t *order,
                             std::byte *space) const {
  auto *offsets = reinterpret_cast<std::int64_t *>(space);
  if (!order) {
    std::int64_t *own = offsets + sizes.experts + 2;
    sortChoices(chosen, rows, sizes.first, sizes.experts, offsets, own);
    order = own;
  }
  for (std::int64_t expert = 0; expert <= sizes.experts; ++expert) {
    auto isEarlier = [&](std::int64_t row) {
      return chosen[row] < sizes.first + expert;
    };
    offsets[expert] =
        std::partition_point(order, order + rows, isEarlier) - order;
  }
  return {offsets, order, order + rows, offsets[0], offsets[sizes.experts]};
}

template <typename Factor>
const Factor *RoutedState::gather(const void *tensor, std::int64_t width,
                                  bool isPerChoice, const std::int64_t *rowAt,
                                  std::int64_t count, void *room) const {
  std::int64_t sharing = isPerChoice ? 1 : sizes.choices;
  auto *to = static_cast<Factor *>(room);
  withElements(sizes.factors, tensor, [&](const auto *from) {
    for (std::int64_t i = 0; i < count; ++i)
      copyRow(from + rowAt[i] / sharing * width, to + i * width, width);
  });
  return to;
}

template <typename Body>
void RoutedState::forEachExpert(const SortedRows &sorted,
                                const Body &body) const {
  std::int64_t all = sorted.end - sorted.begin, most = 0;
  for (std::int64_t expert = 0; expert < sizes.experts; ++expert)
    most = std::max(most, sorted.offsets[expert + 1] - sorted.offsets[expert]);
  bool isSpread = most * maxThreads() <= all;
  parallelTasks(sizes.experts, isSpread ? all * sizes.k * sizes.n : 0, body);
}

template <typename Factor>
void RoutedState::multiply(const void *x, const void *w,
                           const std::int64_t *chosen,
                           const std::int64_t *order, void *y) const {
  const std::int64_t k = sizes.k, n = sizes.n;
  auto *space = static_cast<std::byte *>(kernels::workspace(bytes()));
  SortedRows sorted = sort(chosen, order, space);
  forEachExpert(sorted, [&](std::int64_t expert, int thread) {
    std::int64_t begin = sorted.offsets[expert],
                 end = sorted.offsets[expert + 1];
    float *in = scratchIn(space, thread), *out = in + pieceRows * k;
    auto *widened = reinterpret_cast<Factor *>(out + pieceRows * n);
    const Factor *matrix = widened;
    if (sizes.factors == DType::f32 || keepsHalves)
      matrix = static_cast<const Factor *>(w) + expert * k * n;
    else if (begin < end)
      copyRow(static_cast<const bfloat16 *>(w) + expert * k * n, widened,
              k * n);
    for (; begin < end; begin += pieceRows) {
      std::int64_t count = std::min(pieceRows, end - begin);
      const std::int64_t *rowAt = sorted.rowAt + begin;
      gemm({1, count, n, k, /*transA=*/false, sizes.transW},
           gather<Factor>(x, k, sizes.xPerChoice, rowAt, count, in), matrix,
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
  for (std::int64_t row = 0; row < rows && !sizes.skipsRows; ++row)
    if (!sorted.isHeld(sorted.placeOf[row]))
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
                        if (sorted.isHeld(places[choice]))
                          sum += load(terms + places[choice] * n + i, lanes);
                      store(to + token * n + i, sum, lanes);
                    });
                  }
                });
  });
}

template <typename Factor>
void RoutedState::gradient(const void *x, const void *dy,
                           const std::int64_t *chosen,
                           const std::int64_t *order, void *dw,
                           Store store) const {
  const std::int64_t k = sizes.k, n = sizes.n;
  const bool isRounded = sizes.gradient != DType::f32;
  checkStore("routed matmul gradient", store, /*canAdd=*/!isRounded);
  auto *space = static_cast<std::byte *>(kernels::workspace(bytes()));
  SortedRows sorted = sort(chosen, order, space);
  forEachExpert(sorted, [&](std::int64_t expert, int thread) {
    std::int64_t begin = sorted.offsets[expert],
                 end = sorted.offsets[expert + 1];
    float *in = scratchIn(space, thread), *out = in + pieceRows * k,
          *matrix = isRounded ? out + pieceRows * n
                              : static_cast<float *>(dw) + expert * k * n;
    MatmulSizes product{1, sizes.transW ? n : k, sizes.transW ? k : n, 0,
                        /*transA=*/true};
    product.accumulate = store == Store::add;
    if (begin == end && !product.accumulate)
      std::fill_n(matrix, k * n, 0.0f);
    for (; begin < end; begin += pieceRows) {
      product.k = std::min(pieceRows, end - begin);
      const std::int64_t *rowAt = sorted.rowAt + begin;
      auto *a = gather<Factor>(x, k, sizes.xPerChoice, rowAt, product.k, in);
      auto *b = gather<Factor>(dy, n, sizes.yPerChoice, rowAt, product.k, out);
      gemm(product, sizes.transW ? b : a, sizes.transW ? a : b, matrix);
      product.accumulate = true;
    }
    if (isRounded)
      copyRow(matrix, static_cast<bfloat16 *>(dw) + expert * k * n, k * n);
  });
}

SortChoices::SortChoices(Device &, std::int64_t rows, std::int64_t limit)
    : Kernel(reserved(std::make_unique<SortChoicesState>(rows, limit))) {}

void SortChoices::operator()(Stream &stream, const std::int64_t *chosen,
                             std::int64_t *order) const {
  const auto *sort = &as<SortChoicesState>(state);
  stream.run("sort of choices", [=] {
    sortChoices(chosen, sort->rows, /*first=*/0, sort->limit,
                static_cast<std::int64_t *>(workspace(sort->workspace)), order);
  });
}

RoutedMatmul::RoutedMatmul(Device &, const RoutedSizes &sizes)
    : Kernel(reserved(std::make_unique<RoutedState>("routed matmul", sizes,
                                                    /*isGrad=*/false))) {}

void RoutedMatmul::operator()(Stream &stream, const void *x, const void *w,
                              const std::int64_t *chosen,
                              const std::int64_t *order, void *y) const {
  const auto *routed = &as<RoutedState>(state);
  stream.run("routed matmul", [=] {
    if (routed->keepsHalves)
      routed->multiply<bfloat16>(x, w, chosen, order, y);
    else
      routed->multiply<float>(x, w, chosen, order, y);
  });
}

RoutedMatmulGrad::RoutedMatmulGrad(Device &, const RoutedSizes &sizes)
    : Kernel(reserved(std::make_unique<RoutedState>("routed matmul gradient",
                                                    sizes, /*isGrad=*/true))) {}

void RoutedMatmulGrad::operator()(Stream &stream, const void *x, const void *dy,
                                  const std::int64_t *chosen,
                                  const std::int64_t *order, void *dw,
                                  Store store) const {
  const auto *routed = &as<RoutedState>(state);
  stream.run("routed matmul gradient", [=] {
    if (routed->keepsHalves)
      routed->gradient<bfloat16>(x, dy, chosen, order, dw, store);
    else
      routed->gradient<float>(x, dy, chosen, order, dw, store);
  });
}

void RoutedMatmul::operator()(Stream &stream, const void *x, const void *w,
                              const std::int64_t *chosen, void *y) const {
  (*this)(stream, x, w, chosen, /*order=*/nullptr, y);
}

void RoutedMatmulGrad::operator()(Stream &stream, const void *x, const void *dy,
                                  const std::int64_t *chosen, void *dw,
                                  Store store) const {
  (*this)(stream, x, dy, chosen, /*order=*/nullptr, dw, store);
}
