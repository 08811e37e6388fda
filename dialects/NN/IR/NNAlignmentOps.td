//===- NNAlignmentOps.td - CTC and matching ----------------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// These operations align the predictions of a sample with its targets. Each is
// sequential within a sample, so only the samples can be sharded.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_NNALIGNMENTOPS_TD
#define PARTITA_DIALECTS_NN_IR_NNALIGNMENTOPS_TD

include "NNBase.td"

def NN_CtcAlphaOp : NN_TensorOp<"ctc_alpha", [
    AllTypesMatch<["emissions", "alpha"]>, PartitionableMethods,
    DifferentiableMethods]> {
  let summary = "the forward variables of the CTC loss";
  let description = [{
    `emissions` are log-probabilities [samples, frames, states]. A path begins
    in state 0 or 1. From frame to frame it stays or goes on by one state, or by
    two if `skips` is not 0 at its new state. `alpha` is the log-probability of
    all paths up to each frame and state (Graves et al., ICML 2006).

        %alpha = nn.ctc_alpha %e, %skips : tensor<4x50x9xf32>, tensor<4x9xi64>

    Constraints: (C1) skips is [samples, states].
  }];
  let arguments = (ins NN_FloatTensor:$emissions,
                       StaticShapeTensorOf<[I64]>:$skips);
  let results = (outs NN_FloatTensor:$alpha);
  let assemblyFormat = [{
    $emissions `,` $skips attr-dict `:` type($emissions) `,` type($skips)
  }];
  let hasVerifier = 1;
}

def NN_CtcAlphaGradOp : NN_TensorOp<"ctc_alpha_grad", [
    AllTypesMatch<["alpha", "dalpha", "demissions"]>, PartitionableMethods]> {
  let summary = "gradient of nn.ctc_alpha";
  let description = [{
    Constraints: (C1) as nn.ctc_alpha.
  }];
  let arguments = (ins NN_FloatTensor:$alpha, StaticShapeTensorOf<[I64]>:$skips,
                       NN_FloatTensor:$dalpha);
  let results = (outs NN_FloatTensor:$demissions);
  let assemblyFormat = [{
    $alpha `,` $skips `,` $dalpha attr-dict `:` type($alpha) `,` type($skips)
  }];
  let hasVerifier = 1;
}

def NN_LinearAssignmentOp : NN_TensorOp<"linear_assignment",
                                        [PartitionableMethods]> {
  let summary = "a column of its own for each row, at the least total cost";
  let description = [{
    The Hungarian matching of each sample's matrix. NaN and infinities count as
    the largest finite costs.

        %columns = nn.linear_assignment %cost
            : tensor<4x5x100xf32> -> tensor<4x5xi64>

    Constraints: (C1) cost is [samples, rows, columns] with no more rows than
    columns, and the result is [samples, rows].
  }];
  let arguments = (ins NN_FloatTensor:$cost);
  let results = (outs StaticShapeTensorOf<[I64]>:$columns);
  let assemblyFormat = "$cost attr-dict `:` type($cost) `->` type($columns)";
  let hasVerifier = 1;
}

#endif // PARTITA_DIALECTS_NN_IR_NNALIGNMENTOPS_TD
