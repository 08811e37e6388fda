//===- NNVariableOps.td - Weights, state and constants ----*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
// Variables live as long as the program; operations read and assign them by
// symbol. Small literals are nn.constant.
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_NNVARIABLEOPS_TD
#define PARTITA_DIALECTS_NN_IR_NNVARIABLEOPS_TD

include "NNBase.td"

def NN_VariableOp : NN_Op<"variable", [Symbol]> {
  let summary = "a tensor that outlives a step";
  let description = [{
    A trained or frozen parameter, running statistic, optimizer state, buffer
    or constant. A buffer is never written, but programs load and save it with
    the parameters, even if nothing reads it. `initial` is
    `#nn.file`, `#nn.random` or a splat `dense<...>`. The symbol is the name
    of the ONNX initializer (optimizer state: the parameter's name, a dot, and
    the state's name).

        nn.variable @"conv1.weight" parameter
            : tensor<6x1x5x5xf32> = #nn.file<"lenet5.onnx", 1184, 600>

    Constraints: (C1) the type has a static shape; (C2) the initial value is
    a file reference of exactly the tensor's bytes, a random rule on a
    floating-point tensor, or dense elements of the tensor's type; (C3) a
    parameter is floating-point.

    A variable with `nn.encoding` holds the codes or the scales of the quantised
    weight `nn.source`. Its initial value is that of the weight: an f32 tensor
    of the shape `nn.saved_shape`.
  }];
  let arguments = (ins SymbolNameAttr:$sym_name, NN_RoleAttr:$role,
                       TypeAttrOf<NN_Tensor>:$type, AnyAttr:$initial);
  let assemblyFormat = [{
    $sym_name $role `:` $type `=` $initial attr-dict
  }];
  let hasVerifier = 1;
  let extraClassDeclaration = [{
    ::mlir::RankedTensorType getTensorType() {
      return ::llvm::cast<::mlir::RankedTensorType>(getType());
    }
  }];
}

def NN_ReadOp : NN_Op<"read", [
    MemoryEffects<[MemRead]>,
    DeclareOpInterfaceMethods<SymbolUserOpInterface>]> {
  let summary = "the present value of a variable";
  let description = [{
    Constraints: (C1) the symbol names an nn.variable; (C2) the result has the
    variable's type. After partitioning the result is the rank's part, so (C2)
    compares element type and rank only.
  }];
  let arguments = (ins FlatSymbolRefAttr:$variable);
  let results = (outs NN_Tensor:$value);
  let assemblyFormat = "$variable attr-dict `:` type($value)";
}

def NN_AssignOp : NN_Op<"assign", [
    MemoryEffects<[MemWrite]>,
    DeclareOpInterfaceMethods<SymbolUserOpInterface>]> {
  let summary = "give a variable a new value";
  let description = [{
    Used for running statistics, and for the tensors that a model writes itself.
    Takes effect for reads of the next step. The update of an assigned parameter
    starts from the assigned value.

    Constraints: (C1) the symbol names an nn.variable; (C2) the value has the
    variable's element type and rank; (C3) the variable is no constant, buffer
    or frozen parameter.
  }];
  let arguments = (ins FlatSymbolRefAttr:$variable, NN_Tensor:$value);
  let assemblyFormat = "$variable `,` $value attr-dict `:` type($value)";
  let extraClassDeclaration = [{
    /// True for a write of the model's own code, unlike a running statistic's.
    bool isOfModel();
  }];
}

def NN_DequantizeOp : NN_TensorOp<"dequantize", [PartitionableMethods]> {
  let summary = "a weight from its NF4 codes and scales";
  let description = [{
    Each byte of `codes` holds two elements, the first in its high nibble. An
    element is the NF4 level of its code times the scale of its block, rounded
    to the result's type. A block is 64 elements along the last dimension, which
    is sharded in whole blocks only.

        %w = nn.dequantize %codes, %scales
            : tensor<8x64xi8>, tensor<8x2xf32> -> tensor<8x128xbf16>

    Constraints: (C1) all three tensors agree in all dimensions but the last;
    (C2) there, each scale stands for 32 bytes of codes and for 64 elements.
  }];
  let arguments = (ins StaticShapeTensorOf<[I8]>:$codes,
                       StaticShapeTensorOf<[F16, BF16, F32]>:$scales);
  let results = (outs StaticShapeTensorOf<[F16, BF16, F32]>:$y);
  let assemblyFormat = [{
    $codes `,` $scales attr-dict
    `:` type($codes) `,` type($scales) `->` type($y)
  }];
  let hasVerifier = 1;
}

def NN_ConstantOp : NN_Op<"constant", [Pure, ConstantLike,
    PartitionableMethods, AllTypesMatch<["value", "y"]>]> {
  let summary = "a small literal tensor";
  let description = [{
    Scalars and small tables. Larger data are variables.

    Constraints: (C1) at most 4096 elements, unless the value is a splat.
  }];
  let arguments = (ins ElementsAttr:$value);
  let results = (outs NN_Tensor:$y);
  let assemblyFormat = "$value attr-dict";
  let extraClassDeclaration = "static constexpr int64_t kMostElements = 4096;";
  let hasFolder = 1;
  let hasVerifier = 1;
}

//===----------------------------------------------------------------------===//
// Optimizer updates
//===----------------------------------------------------------------------===//

class NN_UpdateOpBase<string mnemonic> : NN_Op<mnemonic, [
    MemoryEffects<[MemRead, MemWrite]>,
    DeclareOpInterfaceMethods<SymbolUserOpInterface>]>;

def NN_UpdateOp : NN_UpdateOpBase<"update"> {
  let summary = "one optimizer step for a parameter";
  let description = [{
    Applies the formula of `optimizer` (see Optimizers.cpp) to a parameter and
    its state. The learning rate and the step count are run-time values. With
    loss scaling, the gradient is first multiplied by the variable `unscale`;
    if that is 0, parameter and state keep their values. Every optimizer takes
    the hyperparameter `lr_scale`, which multiplies the learning rate.

        nn.update "sgd" {momentum = 0.9} @w [@w.momentum], %g : tensor<3xf32>

    A parameter of bf16 is updated in f32, and stored with stochastic rounding
    like its states. A state of i8 holds the codes of a quantized moment.

    Constraints: (C1) the symbol names a parameter of the gradient's type, or one
    of bf16 if that is f32; (C2) the optimizer exists and accepts the
    hyperparameters; (C3) there is one variable for each state of the formula,
    of the parameter's type or, for both moments of Adam, of its shape and i8;
    (C4) unscale names a scalar variable of the type that the update computes in.
  }];
  let arguments = (ins StrAttr:$optimizer, DictionaryAttr:$hyperparameters,
    FlatSymbolRefAttr:$variable, FlatSymbolRefArrayAttr:$states,
    NN_FloatTensor:$grad, OptionalAttr<FlatSymbolRefAttr>:$unscale);
  let assemblyFormat = [{
    $optimizer $hyperparameters $variable $states `,` $grad attr-dict
    `:` type($grad)
  }];
}

def NN_SgdOp : NN_UpdateOpBase<"sgd"> {
  let summary = "short form of nn.update for sgd";
  let description = [{
    `state` is given exactly when momentum is not zero.
  }];
  let arguments = (ins FlatSymbolRefAttr:$variable, NN_FloatTensor:$grad,
    OptionalAttr<FlatSymbolRefAttr>:$state,
    DefaultValuedAttr<F64Attr, "0.0">:$momentum,
    DefaultValuedAttr<F64Attr, "0.0">:$weight_decay,
    OptionalAttr<F64Attr>:$lr_scale,
    UnitAttr:$nesterov, OptionalAttr<FlatSymbolRefAttr>:$unscale);
  let assemblyFormat = [{
    $variable (`state` $state^)? `,` $grad attr-dict `:` type($grad)
  }];
}

def NN_AdamOp : NN_UpdateOpBase<"adam"> {
  let summary = "short form of nn.update for adam and adamw";
  let description = [{
    `decoupled` selects adamw.
  }];
  let arguments = (ins FlatSymbolRefAttr:$variable, NN_FloatTensor:$grad,
    FlatSymbolRefAttr:$first_moment, FlatSymbolRefAttr:$second_moment,
    DefaultValuedAttr<F64Attr, "0.9">:$beta1,
    DefaultValuedAttr<F64Attr, "0.999">:$beta2,
    DefaultValuedAttr<F64Attr, "1.0e-8">:$eps,
    DefaultValuedAttr<F64Attr, "0.0">:$weight_decay,
    OptionalAttr<F64Attr>:$lr_scale,
    UnitAttr:$decoupled, OptionalAttr<FlatSymbolRefAttr>:$unscale);
  let assemblyFormat = [{
    $variable `moments` $first_moment `,` $second_moment `,` $grad attr-dict
    `:` type($grad)
  }];
}

#endif // PARTITA_DIALECTS_NN_IR_NNVARIABLEOPS_TD
