//===- GroupNormKernels.cpp - Library kernels of group norms --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/Kernels/KernelCall.h"

using namespace mlir;

namespace partita::nn {

/// Operand `x` is the image.
static Arg groupNormSizes(CallBuilder &c, int x) {
  if (c.shape(x).size() < 2) {
    c.fail("group normalization needs a channel dimension");
    return "";
  }
  SmallVector<int64_t> image =
      channelsFirst(c.shape(x), c.has("channels_last"));
  return Arg::group("GroupNormSizes{",
                    {image[0], image[1], countOf(ArrayRef(image).drop_front(2)),
                     c.integer("group_size"), c.real("scale"),
                     c.flag("channels_last").unless("false"),
                     c.dtype(x).unless("DType::f32")});
}

static void groupMean(CallBuilder &c) {
  c.passNulls(2, 1);
  c.construct("GroupMean", c.numInputs() == 1 ? "Mean" : "Variance",
              {groupNormSizes(c, 0)});
}

static void groupNormSums(CallBuilder &c) {
  c.construct(
      "GroupNormSums", "Sums",
      {groupNormSizes(c, 1), c.real("eps"), c.dtype(0).unless("DType::f32")});
}

std::vector<KernelDefinition> groupNormKernels() {
  using E = Elements;
  return {{"nn.group_mean",
           {{E::real, E::f32}, {E::f32}, /*minInputs=*/1},
           memoryBound(),
           groupMean},
          {"nn.group_norm_sums",
           {{E::real, E::real, E::f32, E::f32, E::f32}, std::vector(4, E::f32)},
           memoryBound(),
           groupNormSums}};
}

} // namespace partita::nn
