//===- Grouped.cpp - cuDNN's grouped matmul, emulated ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// It follows the manual of cudnn-frontend, "MoE Grouped Matmul", in the mode
// NONE with explicit boundaries. The real library judges the graphs in
// test/cudnn.
//
//===----------------------------------------------------------------------===//

#include "Backend.h"
#include "Loops.h"
#include "Settings.h"

#include <algorithm>
#include <atomic>

using namespace emulation;

namespace {

std::atomic<std::int64_t> multiplications{0};

struct GroupedTensor : BoundTensor {
  using BoundTensor::BoundTensor;

  std::int64_t at(std::int64_t matrix, std::int64_t row,
                  std::int64_t column) const {
    return matrix * stride[0] + row * stride[1] + column * stride[2];
  }
  std::vector<float> rows(std::int64_t matrix, std::int64_t begin,
                          std::int64_t end) const {
    std::vector<float> values;
    for (std::int64_t row = begin; row < end; ++row)
      for (std::int64_t column = 0; column < dim[2]; ++column)
        values.push_back(load(type, data, at(matrix, row, column)));
    return values;
  }
};

struct GroupedCall {
  GroupedTensor x, w, offsets, y;

  void checkShapes() const {
    using Shape = std::vector<std::int64_t>;
    if (x.dim.size() != 3 || w.dim.size() != 3 || y.dim.size() != 3 ||
        x.dim != Shape{1, y.dim[1], w.dim[1]} ||
        y.dim != Shape{1, x.dim[1], w.dim[2]} ||
        offsets.dim != Shape{w.dim[0] + 1, 1, 1} || x.type != w.type)
      fault(kBackendExecute,
            "found other tensors, expected tokens [1, R, K], weights [E, K, N] "
            "of their type, offsets [E + 1, 1, 1] and an output [1, R, N]");
  }

  /// The rows behind the last offset stay as they are.
  void run() const {
    const std::int64_t groups = w.dim[0], k = w.dim[1], n = w.dim[2];
    const auto *bounds = static_cast<const std::int32_t *>(offsets.data);
    if (bounds[0] != 0 || bounds[groups] > x.dim[1] ||
        !std::is_sorted(bounds, bounds + groups + 1))
      fault(kBackendExecute, "found other offsets, expected them to rise from "
                             "0 to at most the rows");
    for (std::int64_t g = 0; g < groups; ++g) {
      const std::int64_t m = bounds[g + 1] - bounds[g];
      if (m == 0)
        continue;
      std::vector<float> a = x.rows(0, bounds[g], bounds[g + 1]),
                         b = w.rows(g, 0, k), c(m * n);
      multiply(m, n, k, 1, {a.data(), k, 1}, {b.data(), n, 1}, 0, c.data(), n);
      for (std::int64_t i = 0; i < m * n; ++i)
        store(y.type, y.data, y.at(0, bounds[g] + i / n, i % n), c[i]);
      multiplications += m * n * k;
    }
  }
};

} // namespace

std::int64_t emulation::groupedMultiplications() { return multiplications; }

std::vector<BackendEngine> emulation::groupedEngines() {
  if (settings().architecture < 80 || settings().cudnnVersion < 92800)
    return {};
  return {{{CUDNN_NUMERICAL_NOTE_TENSOR_CORE}, /*workspace=*/128}};
}

BackendWork emulation::groupedWork(const BackendDescriptor &operation,
                                   const BackendDescriptor &operands) {
  auto bind = [&](const char *name, cudnnBackendAttributeName_t role) {
    return GroupedTensor(name, operation.part(role), operands);
  };
  const GroupedCall call = {
      bind("Token", CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_TOKEN_DESC),
      bind("Weight", CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_WEIGHT_DESC),
      bind("FirstTokenOffset",
           CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_FIRST_TOKEN_OFFSET_DESC),
      bind("Output", CUDNN_ATTR_OPERATION_MOE_GROUPED_MATMUL_OUTPUT_DESC)};
  call.checkShapes();
  return {kBackendExecute, [call] { call.run(); }};
}
