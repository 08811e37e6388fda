//===- NNDialect.td - The layer graph dialect ------------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
// The dialect, its enumerations and attributes, and the tensor constraint that
// every operation of the dialect uses.
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_NNDIALECT_TD
#define PARTITA_DIALECTS_NN_IR_NNDIALECT_TD

include "dialects/Partita/Discardables.td"
include "mlir/IR/AttrTypeBase.td"
include "mlir/IR/EnumAttr.td"
include "mlir/IR/OpBase.td"

def NN_PassKind : AttrKind<"::partita::nn::PassAttr", "an #nn.pass">;

def NN_Dialect : DialectWith<"nn", [
  Discardable<"pass", NN_PassKind, "operation",
      "The pass that runs it; forward where it is absent.">,
  Discardable<"recomputed", UnitKind, "operation",
      "It copies a forward operation in the backward pass. Passes neither "
      "hoist it nor fuse it with gradients.">,
  Discardable<"rematerialized", IntegerKind, "operation",
      "It copies a cheap operation for the users beside it. The number keeps "
      "CSE from merging copies.">,
  Discardable<"decoded", IntegerKind, "operation",
      "It turns a stored weight into what one user reads, and stays right "
      "before that user. The number keeps CSE from merging copies.">,
  Discardable<"unbiased", FloatKind, "`nn.mul`",
      "The count in Bessel's correction of a running variance, which is "
      "smaller in a micro-batch.">,
  Discardable<"statistic", UnitKind, "operation",
      "It is a sum over the samples that each micro-batch takes for itself, "
      "as in batch norm.">,
  Discardable<"one_sample", UnitKind, "`nn.reshape`",
      "Its first dimension is the one sample of a micro-batch, which stays on "
      "its rank although the size is 1.">,
  Discardable<"shared_bias", IntegersKind, "`nn.attention_grad`",
      "The dimensions along which samples or heads share the bias, which a "
      "shard of size 1 cannot tell by its shapes.">,
  Discardable<"by_query_heads", UnitKind, "`nn.attention` and its gradient",
      "Its split names the heads as `hq`, and its keys are repeated for that.">,
  Discardable<"name", StringKind, "argument, result",
      "Its name in the model and in data files.">,
  Discardable<"batch_dim", IntegerKind, "argument",
      "The dimension that has the samples.">,
  Discardable<"label", UnitKind, "argument", "It holds labels.">,
  Discardable<"limit", IntegerKind, "argument",
      "Its values are indices below this number.">,
  Discardable<"ignore_index", IntegerKind, "argument",
      "The label that the loss ignores.">,
  Discardable<"onnx_names", ListKind, "variable",
      "The initializers that it stands for, if the file holds it in another "
      "form. Plans, patterns and weights may use these names.">,
  Discardable<"onnx_transposed", UnitKind, "variable",
      "The first of these initializers is its transpose.">,
  Discardable<"saved_shape", IntegersKind, "variable",
      "Its shape in weights files, if a pass has reshaped it.">,
  Discardable<"tied_names", ListKind, "variable",
      "Its further names in the state dict.">,
  Discardable<"folded", UnitKind, "variable",
      "Its values are folded into the program, so no others can be loaded.">,
  Discardable<"unread", StringKind, "variable",
      "No function reads it, so it is not in the arena. The value is its name "
      "in the state dict.">,
  Discardable<"per_step", IntegerKind, "variable",
      "What each step adds to this counter of the calls of a batch norm.">,
  Discardable<"batch_of", StringKind, "variable",
      "The input of which it holds all samples of the step, whichever "
      "micro-batch is running.">,
  Discardable<"exported_frozen", UnitKind, "variable",
      "It had `requires_grad=False` in PyTorch.">,
  Discardable<"written", StringKind, "variable",
      "The model's own code assigns it, once in a step however many "
      "micro-batches that has. The value is its name in files.">,
  Discardable<"storage", TypeKind, "variable",
      "The element type in which `partita-compress-weights` will store it, or "
      "its scales.">,
  Discardable<"nf4_axis", IntegerKind, "variable",
      "The dimension along which its NF4 blocks will run.">,
  Discardable<"encoding", StringKind, "variable",
      "What it holds of a quantized weight: `nf4_codes` or `nf4_scales`.">,
  Discardable<"packed_as", ListKind, "variable",
      "The variables with the 4-bit integers, the scales and any zero points "
      "that hold this frozen matrix. It has no values of its own, and "
      "`partita-compress-weights` replaces it.">,
  Discardable<"source", StringKind, "variable",
      "The name of that weight in the state dict.">,
  Discardable<"encodes_transpose", UnitKind, "variable",
      "Its blocks run through the transpose of that weight.">,
  Discardable<"scales", SymbolKind, "variable",
      "The variable that has the scale of each block of these 8-bit codes.">,
  Discardable<"signed_codes", UnitKind, "variable",
      "Its 8-bit codes stand for numbers of both signs.">,
  Discardable<"model", StringKind, "module", "The name of the model.">,
  Discardable<"opset", IntegerKind, "module", "The ONNX opset of its file.">,
  Discardable<"producer", StringKind, "module", "The exporter of its file.">,
  Discardable<"file_digests", DictionaryKind, "module",
      "For each path of `#nn.file`, `N:HASH`: the XXH3 hash of the file's size "
      "and first N bytes. No program is emitted from a file that differs.">,
  Discardable<"assumptions", ListKind, "module",
      "The messages of its assumptions, which nn.note_violation refers to.">,
  Discardable<"lost_buffers", ListKind, "module",
      "The buffers that the exporter has folded away.">,
  Discardable<"float32_nodes", ListKind, "module",
      "The nodes that PyTorch runs with autocast off. Rewrites keep locations "
      "but not attributes, so operations are found by location.">
]> {
  let cppNamespace = "::partita::nn";
  let summary = "layers, their gradients, losses and optimizer updates";
  let description = [{
    The layer graph of a model: a curated set of operations without opset
    versions, on statically shaped tensors with value semantics.

    Place in the lowering:

        ONNX file --import--> nn (forward) --train--> nn (@step, @eval, @predict)
                  --plan--> nn + dist attributes --partition--> nn on local
                  shapes + spmd collectives --schedule--> spmd buffers

    Entry state: one function `@forward` whose arguments are the data inputs
    (attributes `nn.name`, `nn.batch_dim`), every weight an `nn.variable`.
    Exit state: the same operations on the local shapes of a rank class;
    scheduling replaces each by an `spmd.launch` of the same name.

    Weights never appear in the text: a variable's initial value is a
    reference into the file it came from (`#nn.file`), a splat, or a random
    rule. Gradients are ordinary `nn` operations.
  }] # attributeTable;
  let hasRegionArgAttrVerify = 1;
  let useDefaultAttributePrinterParser = 1;
  let dependentDialects = [
    "::mlir::arith::ArithDialect", "::mlir::math::MathDialect",
    "::partita::PartitaDialect"
  ];
}

//===----------------------------------------------------------------------===//
// Enumerations
//===----------------------------------------------------------------------===//

def NN_ReduceKind : I32EnumAttr<"ReduceKind", "how a reduction combines", [
    I32EnumAttrCase<"sum", 0>, I32EnumAttrCase<"max", 1>,
    I32EnumAttrCase<"min", 2>, I32EnumAttrCase<"prod", 3>]> {
  let cppNamespace = "::partita::nn";
  let genSpecializedAttr = 0;
}
def NN_ReduceKindAttr : EnumAttr<NN_Dialect, NN_ReduceKind, "kind">;

def NN_Role : I32EnumAttr<"Role", "what a variable is to the training program", [
    I32EnumAttrCase<"parameter", 0>,  // trained
    I32EnumAttrCase<"state", 1>,      // running statistics
    I32EnumAttrCase<"optimizer", 2>,  // moments
    I32EnumAttrCase<"constant", 3>,   // never written
    I32EnumAttrCase<"frozen", 4>,     // never written, but saved as parameters are
    I32EnumAttrCase<"buffer", 5>,     // a constant that belongs to the state dict
    I32EnumAttrCase<"metric", 6>]> {  // written by each step for the log, never saved
  let cppNamespace = "::partita::nn";
  let genSpecializedAttr = 0;
}
def NN_RoleAttr : EnumAttr<NN_Dialect, NN_Role, "role">;

def NN_Predicate : I32EnumAttr<"Predicate", "an ordered comparison", [
    I32EnumAttrCase<"eq", 0>, I32EnumAttrCase<"ne", 1>,
    I32EnumAttrCase<"lt", 2>, I32EnumAttrCase<"le", 3>,
    I32EnumAttrCase<"gt", 4>, I32EnumAttrCase<"ge", 5>]> {
  let cppNamespace = "::partita::nn";
  let genSpecializedAttr = 0;
}
def NN_PredicateAttr : EnumAttr<NN_Dialect, NN_Predicate, "predicate">;

def NN_BatchNormMode : I32EnumAttr<"BatchNormMode",
    "which statistics BatchNormalization uses in the training step", [
    I32EnumAttrCase<"global", 0>,   // of the global batch
    I32EnumAttrCase<"local", 1>,    // of each rank's part of the batch
    I32EnumAttrCase<"frozen", 2>]> {// the running statistics, never updated
  let cppNamespace = "::partita::nn";
  let genSpecializedAttr = 0;
}
def NN_BatchNormModeAttr : EnumAttr<NN_Dialect, NN_BatchNormMode, "bn_mode">;

// The cases are in the order in which the passes run.
def NN_Pass : I32EnumAttr<"Pass", "a pass of the training step", [
    I32EnumAttrCase<"forward", 0>, I32EnumAttrCase<"backward", 1>,
    I32EnumAttrCase<"update", 2>]> {
  let cppNamespace = "::partita::nn";
  let genSpecializedAttr = 0;
}
def NN_PassAttr : EnumAttr<NN_Dialect, NN_Pass, "pass"> {
  let assemblyFormat = "`<` $value `>`";
}

//===----------------------------------------------------------------------===//
// Attributes
//===----------------------------------------------------------------------===//

def NN_FileAttr : AttrDef<NN_Dialect, "File"> {
  let mnemonic = "file";
  let summary = "bytes of a tensor inside a file";
  let description = [{
    Where the little-endian, row-major data of a variable lie. The file is
    mapped when the bytes are needed, so that neither the IR nor the
    compiler's memory grows with the model.

        #nn.file<"lenet5.onnx", 1184, 600>
        #nn.file<"bert.onnx.data", 0, 2048, element = f16, transposed = true>

    `element` is the floating-point type in the file where it is not the
    variable's; with `transposed` the file holds the transpose of the variable,
    seen as a matrix whose columns are its last dimension.

    Constraints: (C1) the path is not empty; (C2) offset and length are not
    negative; (C3) when it initialises a variable, the length is the size of
    the variable's tensor in bytes, with the file's element type.
  }];
  let parameters = (ins StringRefParameter<"path as the user named it">:$path,
                        "int64_t":$offset, "int64_t":$length,
                        OptionalParameter<"::mlir::Type">:$element,
                        DefaultValuedParameter<"bool", "false">:$transposed);
  let assemblyFormat = [{
    `<` $path `,` $offset `,` $length (`,` struct($element, $transposed)^)? `>`
  }];
  let genVerifyDecl = 1;
}

def NN_RandomAttr : AttrDef<NN_Dialect, "Random"> {
  let mnemonic = "random";
  let summary = "random initial values by a named rule";
  let description = [{
    Values drawn with Philox by global element index, so that they depend on
    the seed and the variable's name but on no layout. `rule` is `uniform` in
    [-scale, scale) or `normal` with standard deviation `scale`; the named
    rules of the command line (he_normal, xavier_uniform, ...) are resolved to
    one of the two with a scale computed from the tensor's fan. `stream`
    separates variables.

        #nn.random<"normal", 5.000000e-02 : f64, 7, 3>

    Constraints: (C1) the rule is `uniform` or `normal`; (C2) the scale is
    finite and not negative.
  }];
  let parameters = (ins StringRefParameter<"uniform or normal">:$rule,
                        "::mlir::FloatAttr":$scale, "int64_t":$seed, "int64_t":$stream);
  let assemblyFormat =
      "`<` $rule `,` $scale `,` $seed `,` $stream `>`";
  let genVerifyDecl = 1;
}

def NN_ReachAttr : AttrDef<NN_Dialect, "Reach"> {
  let mnemonic = "reach";
  let summary = "the rows of a source that the rows of an nn.remap read";
  let description = [{
    The entries of the matrix lie in bands of slope `rise / run`. A band is four
    numbers `begin, end, low, high`: row o in [begin, end) may read the rows i
    with low <= i * run - o * rise <= high. Rows outside all bands read nothing.

        #nn.reach<1, 1, [3, 1024, -3, -3]>

    Constraints: (C1) rise and run are positive; (C2) bands have four numbers
    each, and neither of their ranges is empty; (C3) rise, run and the rows are
    below 2^31, so that no product overflows.
  }];
  let parameters = (ins "int64_t":$rise, "int64_t":$run,
                        ArrayRefParameter<"int64_t">:$bands);
  let assemblyFormat = "`<` $rise `,` $run `,` `[` $bands `]` `>`";
  let genVerifyDecl = 1;
}

def NN_ReachArray : TypedArrayAttrBase<NN_ReachAttr, "reaches">;

//===----------------------------------------------------------------------===//
// Tensors
//===----------------------------------------------------------------------===//

// Integers are signless, as arith wants them; unsigned ONNX tensors are
// widened by the importer.
def NN_Tensor : StaticShapeTensorOf<[F16, BF16, F32, F64, I1, I8, I16, I32,
                                     I64]>;
def NN_FloatTensor : StaticShapeTensorOf<[F16, BF16, F32, F64]>;
def NN_BoolTensor : StaticShapeTensorOf<[I1]>;
def NN_IndexTensor : StaticShapeTensorOf<[I32, I64]>;

#endif // PARTITA_DIALECTS_NN_IR_NNDIALECT_TD
