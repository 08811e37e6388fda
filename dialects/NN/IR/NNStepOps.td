//===- NNStepOps.td - Modes and custom gradients -----------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_NNSTEPOPS_TD
#define PARTITA_DIALECTS_NN_IR_NNSTEPOPS_TD

include "NNBase.td"

def NN_Faults : Resource<"::partita::nn::Faults">;

def NN_IsTrainingOp : NN_Op<"is_training", [Pure]> {
  let summary = "true in the training step, false in evaluation";
  let description = [{
    PyTorch's `module.training`. `partita-append-loss` replaces it, and keeps
    one side of each nn.select that it decides.

        %training = nn.is_training : tensor<i1>
  }];
  let results = (outs 0DTensorOf<[I1]>:$y);
  let assemblyFormat = "attr-dict `:` type($y)";
}

def NN_AssumeOp : NN_Op<"assume", [MemoryEffects<[MemWrite<NN_Faults>]>]> {
  let summary = "a condition on which the graph relies";
  let description = [{
    The model's code has looked at values, and the graph has only the path that
    it took for an example. It is right where all elements of `condition` are
    true. `partita-append-loss` turns this into an nn.note_violation.

        nn.assume %finite, "that the features are finite" : tensor<8x16xi1>
  }];
  let arguments = (ins StaticShapeTensorOf<[I1]>:$condition, StrAttr:$message);
  let assemblyFormat = "$condition `,` $message attr-dict `:` type($condition)";
}

def NN_NoteViolationOp : NN_Op<"note_violation", [
    MemoryEffects<[MemWrite<NN_Faults>]>, SameOperandsAndResultType,
    PartitionableMethods]> {
  let summary = "ends the run if a sample has broken an assumption";
  let description = [{
    An element of `samples` is the place in the batch of a sample that breaks
    entry `assumption` of the module's `nn.assumptions`. It is -1 if the batch
    breaks it as a whole, and -2 if it holds. Each rank notes the first in its
    device's memory, which the host reads along with the loss.

    The result is the operand. It gives the operation a layout, so that it is
    planned like any other.

        %y = nn.note_violation %samples {assumption = 0 : i64} : tensor<8xi64>
  }];
  let arguments = (ins StaticShapeTensorOf<[I64]>:$samples,
    ConfinedAttr<I64Attr, [IntNonNegative, IntMaxValue<2047>]>:$assumption);
  let results = (outs StaticShapeTensorOf<[I64]>:$y);
  let assemblyFormat = "$samples attr-dict `:` type($samples)";
}

def NN_IncomingGradientOp : NN_TensorOp<"incoming_gradient", [
    SameOperandsAndResultType, PartitionableMethods]> {
  let summary = "stands for a gradient in the rule of an nn.custom_gradient";
  let description = [{
    The result is the gradient of the loss by the result that nn.custom_gradient
    makes of `x`. It is known only in the backward pass, so nothing but that
    operation's `outgoing` operands may depend on it.
  }];
  let arguments = (ins NN_FloatTensor:$x);
  let results = (outs NN_FloatTensor:$y);
  let assemblyFormat = "$x attr-dict `:` type($x)";
}

def NN_CustomGradientOp : NN_Op<"custom_gradient", [
    Pure, AttrSizedOperandSegments,
    RangedTypesMatchWith<"results have the types of the values",
                         "values", "results", "$_self">,
    RangedTypesMatchWith<"incoming gradients have the types of the values",
                         "values", "incoming", "$_self">,
    RangedTypesMatchWith<"outgoing gradients have the types of the inputs",
                         "inputs", "outgoing", "$_self">]> {
  let summary = "values whose gradient rule the model gives itself";
  let description = [{
    PyTorch's `autograd.Function`. The results are the `values`, through which no
    gradient flows. The `inputs` get the gradients `outgoing` instead, which
    ordinary operations compute from the placeholders `incoming`.
    `partita-build-gradients` inlines those operations into the backward pass.
    This reverses a gradient:

        %dy = nn.incoming_gradient %x : tensor<4xf32>
        %dx = nn.neg %dy : tensor<4xf32>
        %y = nn.custom_gradient (%x) of (%x) rule (%dy) -> (%dx)
            : (tensor<4xf32>) of (tensor<4xf32>)

    Constraints: (C1) each gradient and result has the type of its tensor; (C2)
    each of `incoming` is the result of an nn.incoming_gradient.
  }];
  let arguments = (ins Variadic<NN_FloatTensor>:$values,
                       Variadic<NN_FloatTensor>:$incoming,
                       Variadic<NN_FloatTensor>:$inputs,
                       Variadic<NN_FloatTensor>:$outgoing);
  let results = (outs Variadic<NN_FloatTensor>:$results);
  let assemblyFormat = [{
    ` ` `(` $values `)` `of` ` ` `(` $inputs `)`
    `rule` ` ` `(` $incoming `)` `->` `(` $outgoing `)` attr-dict
    `:` `(` type($values) `)` `of` ` ` `(` type($inputs) `)`
  }];
  let hasVerifier = 1;
}

#endif // PARTITA_DIALECTS_NN_IR_NNSTEPOPS_TD
