//===- AlignmentKernels.cpp - Library kernels of CTC and matching ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Kernels/KernelCall.h"

using namespace mlir;

namespace partita::nn {

/// The constructor takes the three sizes of the first input.
static auto bySamples(StringRef className) {
  return [=](CallBuilder &c) {
    ArrayRef<int64_t> sizes = c.shape(0);
    if (sizes.size() != 3)
      return c.fail("it needs a matrix for each sample");
    c.construct(className, className, {sizes[0], sizes[1], sizes[2]});
  };
}

std::vector<KernelDefinition> alignmentKernels() {
  using E = Elements;
  return {{"nn.ctc_alpha",
           {{E::f32, E::labels}, {E::f32}},
           memoryBound(),
           bySamples("CtcAlpha")},
          {"nn.ctc_alpha_grad",
           {{E::f32, E::labels, E::f32}, {E::f32}},
           memoryBound(),
           bySamples("CtcAlphaGrad")},
          {"nn.linear_assignment",
           {{E::f32}, {E::labels}},
           memoryBound(),
           bySamples("LinearAssignment")}};
}

} // namespace partita::nn
