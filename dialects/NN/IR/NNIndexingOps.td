//===- NNIndexingOps.td - Scatter, prefix sums, top-k -----*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
// Operations along one axis whose composition from others would be quadratic
// in its length.
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_NNINDEXINGOPS_TD
#define PARTITA_DIALECTS_NN_IR_NNINDEXINGOPS_TD

include "NNBase.td"

def NN_ScatterReduceOp : NN_TensorOp<"scatter_reduce", [PartitionablePlaced,
                                                        DifferentiableMethods]> {
  let summary = "reduction of rows by index";
  let description = [{
    nn.scatter_add for every kind of reduction, and for indices that no gather
    has checked: one outside [-limit, limit) stops the program. Rows without an
    update hold the neutral element. Equal maxima or minima share the gradient.

        %y = nn.scatter_reduce max %updates, %rows {axis = 0 : i64,
            limit = 5 : i64} : tensor<8x3xf32>, tensor<8xi64> -> tensor<5x3xf32>

    Constraints: (C1), (C2), (C3) as nn.scatter_add.
  }];
  let arguments = (ins NN_ReduceKindAttr:$kind, NN_FloatTensor:$updates,
    NN_IndexTensor:$indices, I64Attr:$axis, I64Attr:$limit,
    DefaultValuedAttr<I64Attr, "0">:$start, OptionalAttr<AnyAttr>:$layout,
    OptionalAttr<I64Attr>:$batch_dims);
  let results = (outs NN_FloatTensor:$y);
  let assemblyFormat = [{
    $kind $updates `,` $indices attr-dict
    `:` type($updates) `,` type($indices) `->` type($y)
  }];
  let hasVerifier = 1;
}

def NN_CumSumOp : NN_TensorOp<"cumsum", [SameOperandsAndResultType,
    PartitionableMethods, DifferentiableMethods]> {
  let summary = "inclusive prefix sums along `axis`";
  let description = [{
    With `reverse` the sums begin at the end. The axis is never sharded.

        %y = nn.cumsum %mask {axis = 1 : i64} : tensor<8x16xi64>

    Constraints: (C1) axis is a dimension of x.
  }];
  let arguments = (ins NN_Tensor:$x, I64Attr:$axis, UnitAttr:$reverse);
  let results = (outs NN_Tensor:$y);
  let assemblyFormat = "$x attr-dict `:` type($x)";
  let hasVerifier = 1;
}

def NN_TopKOp : NN_TensorOp<"top_k", [PartitionableMethods]> {
  let summary = "indices of the k largest elements along `axis`, largest first";
  let description = [{
    Or, with `smallest`, of the smallest. k is the result's size along the axis,
    which is never sharded. Of equal elements the first comes first; NaN is
    larger than every number. nn.gather gives the elements and their gradient.

        %i = nn.top_k %x {axis = 1 : i64} : tensor<8x16xf32> -> tensor<8x2xi64>

    Constraints: (C1) axis is a dimension of x; (C2) the result has the shape of
    x, but may be shorter along the axis.
  }];
  let arguments = (ins NN_Tensor:$x, I64Attr:$axis, UnitAttr:$smallest);
  let results = (outs StaticShapeTensorOf<[I64]>:$indices);
  let assemblyFormat = "$x attr-dict `:` type($x) `->` type($indices)";
  let hasVerifier = 1;
}

#endif // PARTITA_DIALECTS_NN_IR_NNINDEXINGOPS_TD
