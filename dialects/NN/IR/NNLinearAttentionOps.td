//===- NNLinearAttentionOps.td - Running states ------------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_NNLINEARATTENTIONOPS_TD
#define PARTITA_DIALECTS_NN_IR_NNLINEARATTENTIONOPS_TD

include "NNBase.td"

defvar LinearAttentionInputs = (ins NN_FloatTensor:$q, NN_FloatTensor:$k,
  NN_FloatTensor:$v, NN_FloatTensor:$decay, Optional<NN_FloatTensor>:$beta,
  UnitAttr:$shared_keys, UnitAttr:$tf32);

def NN_LinearAttentionOp : NN_TensorOp<"linear_attention", [
    PartitionableMethods, DifferentiableMethods]> {
  let summary = "the gated delta rule, or without beta Mamba 2's scan";
  let description = [{
    `q` and `k` are [b, t, g, d], `v` and `y` are [b, t, h, e], and `decay` and
    `beta` are [b, t, h]; h / g neighbouring heads share queries and keys. Each
    head has a state S, [d, e], which starts as 0. Each token computes

        S = exp(decay) S;  S += k u^T;  y = S^T q

    where u is beta (v - S^T k), or v if there is no beta. A decay of -infinity
    resets the state, as at the start of a packed sample. The gradient reads
    `states`, [b, h, ceil(t / 512), e, d], the state before every 512th token.

    A split of the heads takes whole groups. With `shared_keys` there is one
    group, whose heads are split. `tf32` is that of nn.matmul.

    Constraints: (C1) the shapes are as above; (C2) q, k, v and y have one
    element type; (C3) with shared_keys, g is 1.
  }];
  let arguments = LinearAttentionInputs;
  let results = (outs NN_FloatTensor:$y, NN_FloatTensor:$states);
  let builders = [OpBuilder<(ins "::mlir::Value":$q, "::mlir::Value":$k,
      "::mlir::Value":$v, "::mlir::Value":$decay, "::mlir::Value":$beta)>];
  let assemblyFormat = [{
    $q `,` $k `,` $v `decay` $decay (`beta` $beta^)? attr-dict
    `:` functional-type(operands, results)
  }];
  let hasVerifier = 1;
}

def NN_LinearAttentionGradOp : NN_TensorOp<"linear_attention_grad", [
    PartitionableMethods]> {
  let summary = "gradients of linear attention by all its operands";
  let description = [{
    Computes the states between the saved ones again. With `shared_keys`, a split
    of the heads leaves the gradients of q and k partial.

    Constraints: (C1) to (C3) as nn.linear_attention; (C4) each of its operands
    has a gradient of the same type.
  }];
  let arguments = !con((ins NN_FloatTensor:$dy, NN_FloatTensor:$states),
      LinearAttentionInputs);
  let results = (outs Variadic<NN_FloatTensor>:$gradients);
  let assemblyFormat = [{
    $dy `,` $states `,` $q `,` $k `,` $v `decay` $decay (`beta` $beta^)?
    attr-dict `:` functional-type(operands, results)
  }];
  let hasVerifier = 1;
}

def NN_CausalConvOp : NN_TensorOp<"causal_conv", [
    PartitionableMethods, DifferentiableMethods]> {
  let summary = "a depthwise convolution over the tokens up to each token";
  let description = [{
    `x` and `y` are [b, t, c], and `w` is [c, 1, k]. y[t] is the sum of
    w[k - 1 - j] x[t - j] over j. In packed rows `positions`, [b, t], says how
    many tokens of its own sample precede each token, and limits j. With
    `transposed` it gives the gradient by x from that of y.

    Constraints: (C1) the shapes are as above; (C2) x and y have one type.
  }];
  let arguments = (ins NN_FloatTensor:$x, NN_FloatTensor:$w,
      Optional<NN_IndexTensor>:$positions, UnitAttr:$transposed);
  let results = (outs NN_FloatTensor:$y);
  let assemblyFormat = [{
    $x `,` $w (`positions` $positions^)? attr-dict
    `:` functional-type(operands, results)
  }];
  let hasVerifier = 1;
}

def NN_CausalConvFilterGradOp : NN_TensorOp<"causal_conv_filter_grad", [
    PartitionableMethods]> {
  let summary = "gradient of a causal convolution by its filter";
  let description = [{
    A split of the samples leaves it partial.

    Constraints: (C1) and (C2) as nn.causal_conv, for each gradient as for its
    tensor.
  }];
  let arguments = (ins NN_FloatTensor:$x, NN_FloatTensor:$dy,
      Optional<NN_IndexTensor>:$positions);
  let results = (outs NN_FloatTensor:$dw);
  let assemblyFormat = [{
    $x `,` $dy (`positions` $positions^)? attr-dict
    `:` functional-type(operands, results)
  }];
  let hasVerifier = 1;
}

#endif // PARTITA_DIALECTS_NN_IR_NNLINEARATTENTIONOPS_TD
