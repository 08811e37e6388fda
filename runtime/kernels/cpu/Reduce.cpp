//===- Reduce.cpp - Reductions over any axes ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Neighbouring axes of one kind are merged, which leaves two cases: the
// innermost axis is reduced (sums of contiguous rows) or kept (rows are added
// up). Outputs are independent of each other, so threads share them out and
// every result is the same for any number of threads.
//
//===----------------------------------------------------------------------===//

#include "ColumnSums.h"
#include "Index.h"
#include "KernelState.h"
#include "Parallel.h"
#include "Simd.h"

#include <limits>
#include <numeric>
#include <optional>

using namespace partita;
using namespace partita::kernels;

namespace {

/// How a reduction walks over x.
struct ReducePlan {
  ReducePlan(const char *kernel, const Dims &shape, const Dims &axes);

  /// Offset in x of the `index`-th output's terms, without the innermost axis.
  std::int64_t keptOffset(std::int64_t index) const {
    return offsetOf(index, kept, keptStrides);
  }

  /// Sizes and strides of the kept and the reduced axes without the innermost.
  Dims kept, keptStrides, reduced, reducedStrides;
  /// The innermost axis, and whether it is reduced.
  std::int64_t inner = 1;
  bool innerReduced = false;
  std::int64_t outputs = 1;
  /// Elements of x per output.
  std::int64_t terms = 1;
};

/// Columns added up together.
constexpr std::int64_t kColumns = 64;

struct ReduceState final : Kernel::State {
  ReduceState(const char *kernel, ReduceKind kind, const Dims &shape,
              const Dims &axes, float scale, DType input)
      : plan(kernel, shape, axes), input(input), kind(kind), scale(scale) {
    checkElements(kernel, input, /*hasF16=*/false);
    if (kind != ReduceKind::sum || plan.innerReduced ||
        plan.reduced.size() != 1 || plan.outputs == 0)
      return;
    columns.emplace(plan.outputs / plan.inner, plan.terms, plan.inner);
    workspace = columns->workspaceBytes();
  }

  ReducePlan plan;
  /// For sums over the last axis but one.
  std::optional<ColumnSums<1>> columns;
  DType input;
  ReduceKind kind;
  float scale;
};

} // namespace

ReducePlan::ReducePlan(const char *kernel, const Dims &shape,
                       const Dims &axes) {
  checkShape(kernel, shape);
  checkAxes(kernel, axes, shape.size());
  std::vector<bool> isReduced(shape.size(), false);
  for (std::int64_t axis : axes)
    isReduced[axis] = true;

  Dims sizes;
  std::vector<bool> reduce;
  for (std::size_t i = 0; i < shape.size(); ++i) {
    (isReduced[i] ? terms : outputs) *= shape[i];
    if (shape[i] == 1)
      continue;
    if (!reduce.empty() && reduce.back() == isReduced[i]) {
      sizes.back() *= shape[i];
    } else {
      sizes.push_back(shape[i]);
      reduce.push_back(isReduced[i]);
    }
  }
  if (sizes.empty())
    return;
  Dims strides = rowMajorStrides(sizes);
  inner = sizes.back();
  innerReduced = reduce.back();
  for (std::size_t i = 0; i + 1 < sizes.size(); ++i) {
    (reduce[i] ? reduced : kept).push_back(sizes[i]);
    (reduce[i] ? reducedStrides : keptStrides).push_back(strides[i]);
  }
}

//===----------------------------------------------------------------------===//
// Sums
//===----------------------------------------------------------------------===//

/// y[i] = scale * sum of x, or with kVariance of (x - mean[i])^2, over the
/// terms of output i; with `adds`, y[i] plus that.
template <bool kVariance, typename Element>
static void sumTerms(const ReduceState &reduce, const Element *x,
                     const float *mean, float *y, bool adds = false) {
  const ReducePlan &plan = reduce.plan;
  float scale = reduce.scale;
  auto finish = [=](std::int64_t i, double sum) {
    auto own = static_cast<float>(scale * sum);
    y[i] = adds ? y[i] + own : own;
  };
  auto term = [mean](auto value, std::int64_t i) {
    return kVariance ? (value - mean[i]) * (value - mean[i]) : value;
  };
  if (plan.outputs == 0 || (plan.terms == 0 && adds))
    return;
  if (plan.terms == 0)
    return std::fill(y, y + plan.outputs, scale * 0.0f);
  if (reduce.columns)
    return reduce.columns->run(
        [x, mean](std::int64_t offset, std::int64_t output, auto lanes) {
          Vector value = load(x + offset, lanes);
          if (kVariance)
            value -= load(mean + output, lanes);
          return ColumnSums<1>::Terms{kVariance ? value * value : value};
        },
        [finish](std::int64_t output, ColumnSums<1>::Sums sums) {
          finish(output, sums[0]);
        });
  if (plan.innerReduced) {
    parallelFor(
        plan.outputs, plan.terms,
        [&](std::int64_t begin, std::int64_t end, int) {
          for (std::int64_t i = begin; i < end; ++i) {
            const Element *from = x + plan.keptOffset(i);
            LongSum sum;
            forEachOffset(
                plan.reduced, plan.reducedStrides, [&](std::int64_t offset) {
                  const Element *row = from + offset;
                  sum.add(
                      plan.inner, [&](Vector v) { return term(v, i); }, row);
                });
            finish(i, sum.total());
          }
        });
    return;
  }
  std::int64_t strips = (plan.inner + kColumns - 1) / kColumns;
  std::int64_t rows = plan.outputs / plan.inner;
  parallelFor(rows * strips, plan.terms * kColumns,
              [&](std::int64_t begin, std::int64_t end, int) {
                for (std::int64_t i = begin; i < end; ++i) {
                  std::int64_t first = i % strips * kColumns;
                  std::int64_t width = std::min(kColumns, plan.inner - first);
                  std::int64_t output = i / strips * plan.inner + first;
                  const Element *from = x + plan.keptOffset(i / strips) + first;
                  double sums[kColumns] = {};
                  forEachOffset(plan.reduced, plan.reducedStrides,
                                [&](std::int64_t offset) {
                                  const Element *row = from + offset;
#pragma omp simd
                                  for (std::int64_t j = 0; j < width; ++j)
                                    sums[j] += term(static_cast<float>(row[j]),
                                                    output + j);
                                });
                  for (std::int64_t j = 0; j < width; ++j)
                    finish(output + j, sums[j]);
                }
              });
}

//===----------------------------------------------------------------------===//
// Other kinds
//===----------------------------------------------------------------------===//

/// y[i] = scale * fold of combine(accumulated, term) from `start`.
template <typename Element, typename Value, typename Combine>
static void foldTerms(const ReduceState &reduce, const Element *x, float *y,
                      Value start, const Combine &combine) {
  const ReducePlan &plan = reduce.plan;
  if (plan.outputs == 0)
    return;
  if (plan.terms == 0)
    return std::fill(y, y + plan.outputs,
                     static_cast<float>(reduce.scale * start));
  std::int64_t step = plan.innerReduced ? 0 : plan.inner;
  parallelFor(
      plan.outputs, plan.terms, [&](std::int64_t begin, std::int64_t end, int) {
        for (std::int64_t i = begin; i < end; ++i) {
          const Element *from =
              x + (step == 0 ? plan.keptOffset(i)
                             : plan.keptOffset(i / step) + i % step);
          Value value = start;
          forEachOffset(
              plan.reduced, plan.reducedStrides, [&](std::int64_t offset) {
                std::int64_t count = plan.innerReduced ? plan.inner : 1;
                for (std::int64_t j = 0; j < count; ++j)
                  value = combine(value, from[offset + j]);
              });
          y[i] = static_cast<float>(reduce.scale * value);
        }
      });
}

template <typename Element>
static void reduceTerms(const ReduceState &reduce, const Element *x, float *y,
                        Store store) {
  constexpr float kInfinity = std::numeric_limits<float>::infinity();
  switch (reduce.kind) {
  case ReduceKind::sum:
    return sumTerms<false>(reduce, x, /*mean=*/nullptr, y, store == Store::add);
  case ReduceKind::max:
    return foldTerms(reduce, x, y, -kInfinity, [](float best, float value) {
      return isBetter(value, best) ? value : best;
    });
  case ReduceKind::min:
    return foldTerms(reduce, x, y, kInfinity, [](float best, float value) {
      return isBetter(-value, -best) ? value : best;
    });
  case ReduceKind::prod:
    return foldTerms(reduce, x, y, 1.0, [](double product, float value) {
      return product * value;
    });
  }
}

Reduce::Reduce(Device &, ReduceKind kind, Dims shape, Dims axes, float scale,
               DType input)
    : Kernel(reserved(std::make_unique<ReduceState>("reduce", kind, shape, axes,
                                                    scale, input))) {}

void Reduce::operator()(Stream &stream, const void *x, float *y,
                        Store store) const {
  const auto &reduce = as<ReduceState>(state);
  checkStore("reduce", store, reduce.kind == ReduceKind::sum);
  stream.run("reduce", [&reduce, x, y, store] {
    withElements(reduce.input, x, [&](auto *elements) {
      reduceTerms(reduce, elements, y, store);
    });
  });
}

Variance::Variance(Device &, Dims shape, Dims axes, float scale, DType input)
    : Kernel(reserved(std::make_unique<ReduceState>(
          "variance", ReduceKind::sum, shape, axes, scale, input))) {}

void Variance::operator()(Stream &stream, const void *x, const float *mean,
                          float *y) const {
  const auto &variance = as<ReduceState>(state);
  stream.run("variance", [&variance, x, mean, y] {
    withElements(variance.input, x, [&](auto *elements) {
      sumTerms<true>(variance, elements, mean, y);
    });
  });
}

template <typename T> static double squaresOf(const T *x, std::int64_t count) {
  // Enough independent sums for several vector registers.
  constexpr int kSums = 32;
  double sums[kSums] = {};
  for (; count >= kSums; x += kSums, count -= kSums)
#pragma omp simd
    for (int i = 0; i < kSums; ++i)
      sums[i] += double(x[i]) * x[i];
  for (int i = 0; i < count; ++i)
    sums[i] += double(x[i]) * x[i];
  return std::accumulate(sums, sums + kSums, 0.0);
}

SumOfSquares::SumOfSquares(Device &) : Kernel(std::make_unique<State>()) {}

void SumOfSquares::operator()(Stream &stream, const float *x,
                              const double *before, double *after,
                              std::int64_t count, std::int64_t copies) const {
  (*this)(stream, x, before, after, count, copies, DType::f32);
}

void SumOfSquares::operator()(Stream &stream, const void *x,
                              const double *before, double *after,
                              std::int64_t count, std::int64_t copies,
                              DType type) const {
  stream.run("sum of squares", [=] {
    // The pieces do not depend on the number of threads, which replicas need
    // not share.
    constexpr std::int64_t kMostPieces = 256;
    std::int64_t pieces = std::min(kMostPieces, 1 + count / kParallelElements);
    double sums[kMostPieces];
    parallelFor(
        pieces, count / pieces, [&](std::int64_t begin, std::int64_t end, int) {
          for (std::int64_t i = begin; i < end; ++i) {
            std::int64_t first = count * i / pieces;
            withElements(type, x, [&](auto *elements) {
              sums[i] =
                  squaresOf(elements + first, count * (i + 1) / pieces - first);
            });
          }
        });
    *after =
        *before + std::accumulate(sums, sums + pieces, 0.0) / double(copies);
  });
}
