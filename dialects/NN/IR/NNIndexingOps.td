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

def NN_RemapOp : NN_TensorOp<"remap", [PartitionableLocalizing,
                                       DifferentiableMethods]> {
  let summary = "a constant sparse matrix applied along `axis`";
  let description = [{
    Row o of the result is a weighted sum of rows of x. Padding, roll, resize,
    and gathers and scatters by constant indices are such maps. Sums are f32.

        %y = nn.remap %x, %x by %table, %weights {axis = 0 : i64,
            reach = [#nn.reach<1, 1, [1, 4, -1, -1]>,
                     #nn.reach<1, 1, [0, 1, 3, 3]>],
            starts = array<i64: 0, 0, 0>,
            transposed_reach = [#nn.reach<1, 1, [0, 3, 1, 1]>,
                                #nn.reach<1, 1, [3, 4, -3, -3]>]}
            : (tensor<4x8xf32>, tensor<4x8xf32>, tensor<17xi32>, tensor<1xf32>)
            -> tensor<4x8xf32>

    `table` has the matrix and then its transpose as compressed sparse rows: row
    r reads the rows table[table[r]] to table[table[r + 1] - 1] of x. `weights`
    has one number for each of these entries, or one for all. The gradient is
    the same operation with the other half of the table, which begins at
    `first_row`, and with the two reaches swapped.

    All sources are x. Each stands for one range of the rows that a shard needs,
    as `reach` says, so a periodic border is a source of its own. `starts` has
    the first row that the result holds, and then that of each source.

    Constraints: (C1) there are one to five sources, which differ from the
    result only along the axis; (C2) there is a reach for each, and a start for
    each and for the result; (C3) the table has the rows of the result.
  }];
  let arguments = (ins Variadic<NN_FloatTensor>:$sources,
    StaticShapeTensorOf<[I32]>:$table, StaticShapeTensorOf<[F32]>:$weights,
    I64Attr:$axis, NN_ReachArray:$reach, NN_ReachArray:$transposed_reach,
    DenseI64ArrayAttr:$starts, DefaultValuedAttr<I64Attr, "0">:$first_row);
  let results = (outs NN_FloatTensor:$y);
  let assemblyFormat = [{
    $sources `by` $table `,` $weights attr-dict
    `:` functional-type(operands, results)
  }];
  let hasVerifier = 1;
}

def NN_DftOp : NN_TensorOp<"dft", [PartitionableMethods,
                                   DifferentiableMethods]> {
  let summary = "discrete Fourier transform, without a scale";
  let description = [{
    The last dimension has a real number, or a real and an imaginary part. The
    one before it is transformed: y[k] = sum x[j] * exp(-2 pi i j k / n), or
    with `inverse` exp(2 pi i j k / n). The spectrum of n real numbers has only
    its first n / 2 + 1 bins; the others are their conjugates. A *trimmed*
    spectrum has even fewer, and the missing ones count as zeros.

        %y = nn.dft %x : tensor<8x16x1xf32> -> tensor<8x9x2xf32>

    A split of the transformed dimension moves to another one by all-to-all.

    Constraints: (C1) x and y agree in all but their last two dimensions;
    (C2) both are complex and equally long, or the signal is real and the other
    is its spectrum, trimmed or not. The signal is x, or with `inverse` y.
  }];
  let arguments = (ins NN_FloatTensor:$x, UnitAttr:$inverse);
  let results = (outs NN_FloatTensor:$y);
  let assemblyFormat = "$x attr-dict `:` type($x) `->` type($y)";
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
