//===- Plans.h - Checked sizes that both targets keep -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_KERNELS_PLANS_H
#define PARTITA_RUNTIME_KERNELS_PLANS_H

#include "Sizes.h"
#include "partita/fourier.h"

#include <numeric>

namespace partita::kernels {

struct ConcatPlan {
  ConcatPlan(std::int64_t outer, const Dims &parts)
      : outer(outer), parts(parts) {
    checkShape("concat", {outer});
    checkShape("concat", parts);
    total = std::accumulate(parts.begin(), parts.end(), std::int64_t(0));
  }
  void checkInputs(std::size_t count) const {
    if (count != parts.size())
      refuse("concat", "found " + std::to_string(count) + " inputs, expected " +
                           std::to_string(parts.size()));
  }
  std::int64_t outer, total = 0;
  Dims parts;
};

struct DftPlan {
  explicit DftPlan(const DftSizes &sizes)
      : sizes(sizes), xWidth(sizes.length * sizes.parts),
        yWidth(2 * sizes.bins()) {
    checkShape("dft", {sizes.rows});
    if (sizes.length < 1 || sizes.parts < 1 || sizes.parts > 2)
      refuse("dft", "found signals of " +
                        toString({sizes.length, sizes.parts}) +
                        ", expected at least one number of 1 or 2 parts");
    if (sizes.trimmed < 0 || sizes.bins() < 1 ||
        (sizes.trimmed > 0 && sizes.parts == 2))
      refuse("dft", "found " + std::to_string(sizes.trimmed) +
                        " trimmed bins, expected fewer than a real signal has");
    if (sizes.inverse)
      std::swap(xWidth, yWidth);
  }
  DftSizes sizes;
  /// The floats in a row of x and of y.
  std::int64_t xWidth, yWidth;
};

struct CumSumPlan {
  CumSumPlan(std::int64_t outer, std::int64_t axis, std::int64_t inner,
             bool reverse)
      : outer(outer), axis(axis), inner(inner), reverse(reverse) {
    checkShape("cumsum", {outer, axis, inner});
  }
  std::int64_t outer, axis, inner;
  bool reverse;
};

} // namespace partita::kernels

#endif // PARTITA_RUNTIME_KERNELS_PLANS_H
