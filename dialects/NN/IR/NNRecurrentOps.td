//===- NNRecurrentOps.td - LSTM, GRU and RNN ---------------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_NNRECURRENTOPS_TD
#define PARTITA_DIALECTS_NN_IR_NNRECURRENTOPS_TD

include "NNBase.td"

defvar RecurrentAttributes = (ins DenseI64ArrayAttr:$gates, UnitAttr:$relu,
  UnitAttr:$reverse, UnitAttr:$tf32);

def NN_RecurrentOp : NN_TensorOp<"recurrent", [AttrSizedOperandSegments,
    PartitionableMethods, DifferentiableMethods]> {
  let summary = "all time steps of one direction of an LSTM, GRU or RNN";
  let description = [{
    `x`, [b, t, g h], holds the inputs of g gates, which one nn.matmul has
    projected. Each step adds hidden w^T + bias to them, with `w` [g h, h], and
    gives the next hidden state, which is a row of `y`, [b, t, h].

    `gates` says which block of h columns each gate is, in ONNX's order. Four
    gates make an LSTM. Three make a GRU whose reset gate acts after the matmul.
    One makes an RNN with tanh, or with `relu`.

    `hidden` and `cell`, [b, h], are the first state, by default 0. From the
    step `lengths`[b] on, a sample keeps its state and y is 0. With `reverse` the
    last step comes first.

    The gradient reads `previous`, [b, t, h], the hidden state before each step,
    and `saved`, [b, t, s h], where s is 5, 4 or 1 for 4, 3 or 1 gates. `w` may
    have 16 bits; `tf32` is that of nn.matmul.

    Constraints: (C1) gates is a permutation of 1, 3 or 4 numbers, and relu
    needs one gate; (C2) the shapes are as above; (C3) only an LSTM has a cell,
    and it has a last one.
  }];
  let arguments = !con((ins NN_FloatTensor:$w, NN_FloatTensor:$x,
      Optional<NN_FloatTensor>:$bias, Optional<NN_FloatTensor>:$hidden,
      Optional<NN_FloatTensor>:$cell, Optional<NN_IndexTensor>:$lengths),
      RecurrentAttributes);
  let results = (outs NN_FloatTensor:$y, NN_FloatTensor:$previous,
      NN_FloatTensor:$saved, NN_FloatTensor:$last_hidden,
      Optional<NN_FloatTensor>:$last_cell);
  let assemblyFormat = [{
    $w `,` $x (`bias` $bias^)? (`hidden` $hidden^)? (`cell` $cell^)?
    (`lengths` $lengths^)? attr-dict `:` functional-type(operands, results)
  }];
  let extraClassDeclaration = [{
    /// The types of the results for an input of this type with so many gates.
    static ::llvm::SmallVector<::mlir::Type>
    resultTypesFor(::mlir::RankedTensorType x, int64_t gates);
  }];
  let hasVerifier = 1;
}

def NN_RecurrentGradOp : NN_TensorOp<"recurrent_grad", [
    AttrSizedOperandSegments, AttrSizedResultSegments, PartitionableMethods]> {
  let summary = "gradients of a recurrent layer by its inputs and first state";
  let description = [{
    A gradient that is left out is 0. The gradients of w and the bias follow
    from that of hidden w^T + bias, by one nn.matmul and one nn.reduce over all
    steps. It is `dproduct` for a GRU, and otherwise `dx`.

    Constraints: (C1) to (C3) as nn.recurrent, for each gradient as for its
    tensor; (C4) there is a dproduct exactly for a GRU.
  }];
  let arguments = !con((ins NN_FloatTensor:$w, NN_FloatTensor:$previous,
      NN_FloatTensor:$saved, Optional<NN_FloatTensor>:$dy,
      Optional<NN_FloatTensor>:$dlast_hidden,
      Optional<NN_FloatTensor>:$dlast_cell, Optional<NN_IndexTensor>:$lengths),
      RecurrentAttributes);
  let results = (outs NN_FloatTensor:$dx, NN_FloatTensor:$dhidden,
      Optional<NN_FloatTensor>:$dcell, Optional<NN_FloatTensor>:$dproduct);
  let assemblyFormat = [{
    $w `,` $previous `,` $saved (`dy` $dy^)? (`dlast_hidden` $dlast_hidden^)?
    (`dlast_cell` $dlast_cell^)? (`lengths` $lengths^)? attr-dict
    `:` `(` type(operands) `)` `->` type($dx) `,` type($dhidden)
    (`dcell` type($dcell)^)? (`dproduct` type($dproduct)^)?
  }];
  let hasVerifier = 1;
}

#endif // PARTITA_DIALECTS_NN_IR_NNRECURRENTOPS_TD
