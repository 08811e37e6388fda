//===- NNGroupNormOps.td - Group normalization -------------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_NNGROUPNORMOPS_TD
#define PARTITA_DIALECTS_NN_IR_NNGROUPNORMOPS_TD

include "NNBase.td"

def NN_GroupNormOp : NN_TensorOp<"group_norm", [PartitionableMethods,
    DifferentiableMethods, AllTypesMatch<["x", "y"]>,
    AllTypesMatch<["gamma", "beta"]>]> {
  let summary = "GroupNorm or InstanceNorm, before it is expanded";
  let description = [{
    y = (x - mean) / sqrt(variance + eps) * gamma + beta, where `x` is
    [n, c, spatial...] and `group_size` neighbouring channels of a sample share
    their mean and variance. Once the gradients are built, it is replaced by two
    nn.group_mean and point-wise operations, which fuse with the activation.

        %y = nn.group_norm %x, %g, %b {eps = 1.0e-05 : f64, group_size = 4 : i64}
            : tensor<2x8x5x5xf32>, tensor<8xf32>

    Constraints: (C1) x has rank 2 or more, and group_size divides its channels;
    (C2) gamma and beta are [c]; (C3) eps is not negative.
  }];
  let arguments = (ins NN_FloatTensor:$x, NN_FloatTensor:$gamma,
      NN_FloatTensor:$beta, I64Attr:$group_size, F64Attr:$eps);
  let results = (outs NN_FloatTensor:$y);
  let assemblyFormat = [{
    $x `,` $gamma `,` $beta attr-dict `:` type($x) `,` type($gamma)
  }];
  let extraClassDeclaration = [{
    /// Builds the operations that compute `y`.
    ::mlir::Value expand(::mlir::OpBuilder &builder);
  }];
  let hasVerifier = 1;
}

def NN_GroupMeanOp : NN_TensorOp<"group_mean", [PartitionableMethods]> {
  let summary = "the mean or the variance of each group of channels";
  let description = [{
    `y` is [n, c]. Each channel has `scale` times the sum over its group of x
    or, with `mean`, of (x - mean)^2. A split of the image leaves it partial.

    Constraints: (C1) as nn.group_norm; (C2) y and mean are [n, c].
  }];
  let arguments = (ins NN_FloatTensor:$x, Optional<NN_FloatTensor>:$mean,
      I64Attr:$group_size, F64Attr:$scale, UnitAttr:$channels_last);
  let results = (outs NN_FloatTensor:$y);
  let assemblyFormat = [{
    $x (`around` $mean^)? attr-dict `:` functional-type(operands, results)
  }];
  let hasVerifier = 1;
}

def NN_GroupNormSumsOp : NN_TensorOp<"group_norm_sums",
                                     [PartitionableMethods]> {
  let summary = "the sums in the gradients of a group normalization";
  let description = [{
    The gradient by the input is, with r = 1 / sqrt(variance + eps),

        dx = dy * gamma * r + x * tilt + offset
        tilt = -scale * r^3 * (the group's sum of dy * gamma * (x - mean))
        offset = -scale * r * (the group's sum of dy * gamma) - mean * tilt

    where scale is 1 / (elements per group). A split of the image leaves all
    results partial, and one of the batch dgamma and dbeta.

    Constraints: (C1) to (C3) as nn.group_norm, for each gradient as for its
    tensor; (C4) mean, variance, tilt and offset are [n, c].
  }];
  let arguments = (ins NN_FloatTensor:$dy, NN_FloatTensor:$x,
      NN_FloatTensor:$mean, NN_FloatTensor:$variance, NN_FloatTensor:$gamma,
      I64Attr:$group_size, F64Attr:$eps, F64Attr:$scale,
      UnitAttr:$channels_last);
  let results = (outs NN_FloatTensor:$tilt, NN_FloatTensor:$offset,
      NN_FloatTensor:$dgamma, NN_FloatTensor:$dbeta);
  let assemblyFormat = [{
    operands attr-dict `:` functional-type(operands, results)
  }];
  let hasVerifier = 1;
}

#endif // PARTITA_DIALECTS_NN_IR_NNGROUPNORMOPS_TD
