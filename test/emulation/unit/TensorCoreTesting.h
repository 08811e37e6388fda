//===- TensorCoreTesting.h - Single passes of attention ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_EMULATION_UNIT_TENSORCORETESTING_H
#define PARTITA_TEST_EMULATION_UNIT_TENSORCORETESTING_H

#include "../../unit/kernels/AttentionTesting.h"
#include "kernels/cuda/TensorCorePass.h"

namespace partita::testing {

inline AttentionSizes halfSizes(std::int64_t batch, std::int64_t heads,
                                std::int64_t queries, std::int64_t keys,
                                std::int64_t depth) {
  AttentionSizes sizes = attentionSizes(batch, heads, queries, keys, depth);
  sizes.type = DType::bf16;
  return sizes;
}

inline kernels::AttentionPlan planOf(const AttentionCase &c,
                                     kernels::AttentionPass pass) {
  return pass == kernels::AttentionPass::forward
             ? kernels::planAttention(c.sizes, c.strides(), c.dropout)
             : kernels::planAttentionGrad(c.sizes, c.strides(),
                                          c.gradientStrides(), c.dropout);
}

/// Runs a pass as Attention does, in a workspace that is full of NaN.
inline void runTensorCorePass(Stream &stream,
                              const kernels::TensorCorePass &library,
                              AttentionCase &c, kernels::AttentionPass pass) {
  const kernels::AttentionPlan plan = planOf(c, pass);
  Memory memory(stream.device, library.workspaceBytes());
  auto *workspace = reinterpret_cast<char *>(memory.data());
  std::memset(workspace, 0xFF, library.workspaceBytes());
  Floats logSums(plan.batch * plan.heads * plan.queries);
  Floats means(kernels::blockedGradientFloats(plan));
  c.statistics.resize(2 * logSums.size(), NAN);
  c.dbias.resize(c.bias.size(), NAN);
  void *x = c.operands.data(), *dx = c.gradients.data();
  const kernels::AttentionInputs in = {
      x, x, x, c.mask.data(), c.draw, c.bias.data()};
  const kernels::AttentionGradients call = {
      c.dy.data(), c.y.data(), c.statistics.data(), dx, dx, dx, c.dbias.data()};
  if (pass == kernels::AttentionPass::forward) {
    library.forward(stream, in, c.y.data(), c.statistics.data(), logSums.data(),
                    workspace);
    if (library.leavesQueries())
      kernels::attendInBlocks(stream, plan, in, c.y.data(), c.statistics.data(),
                              logSums.data());
  } else {
    library.backward(stream, in, call, logSums.data(), workspace);
    if (library.leavesQueries())
      kernels::differentiateInBlocks(stream, plan, in, call, means.data(),
                                     logSums.data());
  }
  stream.sync();
}

} // namespace partita::testing

#endif // PARTITA_TEST_EMULATION_UNIT_TENSORCORETESTING_H
