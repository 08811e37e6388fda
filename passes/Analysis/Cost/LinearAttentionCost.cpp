//===- LinearAttentionCost.cpp - Linear attention on GPU presets ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Cost/GpuCost.h"
#include "runtime/kernels/ChunkedScan.h"
#include "llvm/ADT/STLExtras.h"

namespace partita::cost {

/// Adds up the very steps that the runtime launches.
double GpuCost::linearAttentionSeconds(const LaunchShape &shape) const {
  namespace chunked = kernels::chunked;
  const bool isGrad = shape.kernel == "nn.linear_attention_grad";
  const int first = isGrad ? 2 : 0;
  const TensorShape &q = shape.operand(first), &v = shape.operand(first + 2);
  const chunked::Sizes sizes{int64_t(v.dim(0)),
                             int64_t(v.dim(1)),
                             int64_t(q.dim(2)),
                             int64_t(v.dim(2)),
                             int64_t(q.dim(3)),
                             int64_t(v.dim(3)),
                             /*delta=*/int(shape.inputs.size()) > first + 4,
                             v.elementBytes == 2 ? chunked::Precision::half
                                                 : chunked::Precision::f32};
  const ProductCurve curve = matmulCurve(shape);
  auto secondsOf = llvm::makeVisitor(
      [&](const chunked::Multiply &step) {
        return productSeconds({double(step.y.count), double(step.y.rows),
                               double(step.y.columns), double(step.depth()),
                               double(step.bytes())},
                              curve);
      },
      [&](const auto &step) {
        return kLaunch + rowSeconds(double(step.bytes()));
      });
  double seconds = 0;
  chunked::Plan::onGpu(sizes, isGrad)
      .forEachDistinctStep([&](const auto &step, int64_t times) {
        seconds += double(times) * secondsOf(step);
      });
  return seconds;
}

} // namespace partita::cost
