//===- Passes.td - Passes of the Train phase --------------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
// From the forward function to the training step, the evaluation and the
// prediction.
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_PASSES_TD
#define PARTITA_PASSES_TRAIN_PASSES_TD

include "mlir/Pass/PassBase.td"
include "passes/Train/FunctionPasses.td"

def SetDropout : Pass<"partita-set-dropout", "::mlir::ModuleOp"> {
  let summary = "switch dropout on at a given rate";
  let description = [{
    What: a rule RATE becomes the ratio of every nn.dropout. PATTERN=RATE drops
    the input of each matmul and convolution whose weight matches; where that
    input is dropped already, only the ratio changes. Later rules win.

    Needs: a module after import. The importer keeps Dropout nodes that are off
    only with `--dropout`.

    Holds afterwards: every new nn.dropout has a stream of its own.

    Example (rules=w=0.25):

    ```mlir
    nn.variable @w parameter : tensor<5x3xf32> = dense<1.0> : tensor<5x3xf32>
    func.func @forward(%x: tensor<4x3xf32>) -> tensor<4x5xf32> {
      %w = nn.read @w : tensor<5x3xf32>
      %y = nn.matmul %x, %w {transpose_b} : tensor<4x3xf32>, tensor<5x3xf32>
      return %y : tensor<4x5xf32>
    }
    ```
    multiplies
    ```mlir
    %d = nn.dropout %x {ratio = 2.500000e-01 : f64, stream = 0 : i64} : tensor<4x3xf32>
    ```

    Refuses: a rule that finds no place.
  }];
  let options = [
    ListOption<"rules", "rules", "std::string", "[PATTERN=]RATE">
  ];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

def FreezeParameters : Pass<"partita-freeze-parameters", "::mlir::ModuleOp"> {
  let summary = "keep parameters from being trained";
  let description = [{
    What: parameters that match `freeze` and not `unfreeze` get the role
    `frozen`. They have no gradient, optimizer state or synchronisation, but are
    saved.

    Needs: a module before partita-build-gradients.

    Holds afterwards: no operation has changed.

    Example (freeze=* unfreeze=head):

    ```mlir
    nn.variable @body.weight parameter : tensor<5x3xf32> = dense<1.0> : tensor<5x3xf32>
    nn.variable @head.weight parameter : tensor<5x3xf32> = dense<1.0> : tensor<5x3xf32>
    ```
    becomes
    ```mlir
    nn.variable @body.weight frozen : tensor<5x3xf32> = dense<1.0> : tensor<5x3xf32>
    nn.variable @head.weight parameter : tensor<5x3xf32> = dense<1.0> : tensor<5x3xf32>
    ```

    Refuses: a pattern that matches nothing, and to unfreeze a constant.
  }];
  let options = [
    ListOption<"freeze", "freeze", "std::string", "patterns of parameters">,
    ListOption<"unfreeze", "unfreeze", "std::string", "exceptions to them">
  ];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

def AddAdapters : Pass<"partita-add-adapters", "::mlir::ModuleOp"> {
  let summary = "train low-rank updates of frozen weights (LoRA)";
  let description = [{
    What: a frozen weight W that matches gets the parameters `W.lora_A` and
    `W.lora_B` and the frozen scalar alpha / rank. Every matmul, look-up and
    convolution that reads W, its transpose or a slice gets the layers
    `NODE/lora_down` and `NODE/lora_up` beside it. Later rules win. The pattern
    `all-linear` stands for all linear layers but output heads. Where a table is
    tied to a linear layer, each of its names adapts the readers that it stands
    for.

    Needs: `@forward` after partita-freeze-parameters, and before the rewrites
    that depend on the plan.

    Holds afterwards: the function computes the same, as one factor starts at 0.

    Example (rules=w=2):

    ```mlir
    nn.variable @w frozen : tensor<5x3xf32> = dense<1.0> : tensor<5x3xf32>
    func.func @forward(%x: tensor<4x3xf32>) -> tensor<4x5xf32> {
      %w = nn.read @w : tensor<5x3xf32>
      %y = nn.matmul %x, %w {transpose_b} : tensor<4x3xf32>, tensor<5x3xf32>
      return %y : tensor<4x5xf32>
    }
    ```
    returns
    ```mlir
    %h = nn.matmul %x, %a {transpose_b} : tensor<4x3xf32>, tensor<2x3xf32>
    %s = nn.mul %h, %scale : tensor<4x2xf32>, tensor<f32>
    %u = nn.matmul %s, %b {transpose_b} : tensor<4x2xf32>, tensor<5x2xf32>
    %z = nn.add %y, %u : tensor<4x5xf32>, tensor<4x5xf32>
    ```

    Refuses: a rule that adapts no weight.
  }];
  let options = [
    ListOption<"rules", "rules", "std::string", "PATTERN=RANK">,
    Option<"alpha", "alpha", "double", "8.0",
           "updates are scaled by alpha / rank">,
    Option<"dropout", "dropout", "double", "0.0",
           "rate at which the inputs of adapters are dropped">,
    Option<"seed", "seed", "int64_t", "0", "seed of the initial values">
  ];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

def ChooseStorage : Pass<"partita-choose-storage", "::mlir::ModuleOp"> {
  let summary = "choose the types that frozen weights are stored in";
  let description = [{
    What: frozen matrices get `nn.storage`, the 16-bit type of their file, unless
    `type` is `fp32`. With `bf16`, all frozen weights but scalars get that type.
    With `nf4`, the weights of linear layers other than output heads get
    `nn.nf4_axis`, the dimension of their input features, and `nn.storage` is the
    type of their scales. Matrices whose file has no 16-bit type then take that
    of `precision`, as if the model had been loaded in it.

    Needs: `@forward` after partita-add-adapters, and before the rewrites that
    depend on the plan, so that the weights do not.

    Holds afterwards: no operation has changed.

    Example (type=nf4):

    ```mlir
    nn.variable @body frozen : tensor<2x64xf32> = dense<1.0> : tensor<2x64xf32>
    nn.variable @head frozen : tensor<3x2xf32> = dense<1.0> : tensor<3x2xf32>
    func.func @forward(%x: tensor<4x64xf32>) -> tensor<4x3xf32> {
      %body = nn.read @body : tensor<2x64xf32>
      %head = nn.read @head : tensor<3x2xf32>
      %h = nn.matmul %x, %body {transpose_b} : tensor<4x64xf32>, tensor<2x64xf32>
      %y = nn.matmul %h, %head {transpose_b} : tensor<4x2xf32>, tensor<3x2xf32>
      return %y : tensor<4x3xf32>
    }
    ```
    marks
    ```mlir
    nn.variable @body frozen : tensor<2x64xf32> = dense<1.0> : tensor<2x64xf32> {nn.nf4_axis = 1 : i64, nn.storage = f32}
    ```

    Refuses: `bf16` and `nf4` where they would apply to no weight.
  }];
  let options = [
    Option<"type", "type", "std::string", "\"auto\"", "auto, fp32, bf16 or nf4">,
    Option<"precision", "precision", "std::string", "\"fp32\"",
           "what matmuls multiply in training">
  ];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

def ShrinkState : Pass<"partita-shrink-state", "::mlir::ModuleOp"> {
  let summary = "choose bf16 parameters and 8-bit moments";
  let description = [{
    What: with `bf16`, each trained tensor but the vectors gets `nn.storage`,
    which partita-compress-weights follows. If the module's optimizer quantizes
    its moments, those of tensors with at least 4096 elements become i8.

    Needs: a module after partita-build-gradients.

    Holds afterwards: in either case the module has `partita.small_state`, and
    shards of buckets will be whole blocks. Gradients are still f32.

    Example:

    ```mlir
    module attributes {partita.optimizer = "adamw_8bit"} {
      nn.variable @w parameter : tensor<64x64xf32> = dense<1.0> : tensor<64x64xf32>
      nn.variable @m optimizer : tensor<64x64xf32> = dense<0.0> : tensor<64x64xf32>
      nn.variable @v optimizer : tensor<64x64xf32> = dense<0.0> : tensor<64x64xf32>
      func.func @step(%g: tensor<64x64xf32>) {
        nn.adam @w moments @m, @v, %g : tensor<64x64xf32>
        return
      }
    }
    ```
    gets
    ```mlir
    nn.variable @m optimizer : tensor<64x64xi8> = dense<0> : tensor<64x64xi8> {nn.signed_codes}
    nn.variable @v optimizer : tensor<64x64xi8> = dense<0> : tensor<64x64xi8>
    ```

    Refuses: nothing.
  }];
  let options = [
    Option<"bf16", "bf16", "bool", "false", "store parameters in bf16">
  ];
}

def CompressWeights : Pass<"partita-compress-weights", "::mlir::ModuleOp"> {
  let summary = "store weights in 16 or 4 bits";
  let description = [{
    What: a variable with `nn.storage` gets that type, or becomes NF4 codes and
    scales. Each user gets a copy of its own, decoded right before it to the type
    that it computes in. Look-ups decode only the rows that they return. Under
    mixed precision, evaluation multiplies a weight in 16 bits too if its f32
    copy would be larger than `max-copy-bytes`. The f32 states of a trained
    weight get its type too.

    Needs: a module after partita-narrow-products, if that runs.

    Holds afterwards: no decoded weight lives from the forward pass to the
    backward pass. `nn.decoded` keeps CSE from merging the copies.

    Example:

    ```mlir
    nn.variable @w frozen : tensor<2x64xf32> = dense<1.0> : tensor<2x64xf32> {nn.nf4_axis = 1 : i64, nn.storage = f32}
    func.func @forward(%x: tensor<4x64xf32>) -> tensor<4x2xf32> {
      %w = nn.read @w : tensor<2x64xf32>
      %y = nn.matmul %x, %w {transpose_b} : tensor<4x64xf32>, tensor<2x64xf32>
      return %y : tensor<4x2xf32>
    }
    ```
    multiplies by
    ```mlir
    %codes = nn.read @w.nf4_codes : tensor<2x32xi8>
    %scales = nn.read @w.nf4_scales : tensor<2x1xf32>
    %w = nn.dequantize %codes, %scales {nn.decoded = 0 : i64} : tensor<2x32xi8>, tensor<2x1xf32> -> tensor<2x64xf32>
    ```

    Refuses: marks that are malformed, or are not on a frozen f32 weight. A
    trained one may only become bf16.
  }];
  let options = [
    Option<"maxCopyBytes", "max-copy-bytes", "int64_t", "134217728",
           "the largest f32 copy that evaluation makes under mixed precision">
  ];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

def StabilizeNumerics : Pass<"partita-stabilize-numerics", "::mlir::ModuleOp"> {
  let summary = "replace exported formulas by forms that stay finite";
  let description = [{
    What: a softmax whose NaN are replaced by 0 becomes a `safe` one; where it
    was `safe` before, it is PyTorch's attention with a boolean mask, which
    then adds -infinity. The softmax of a batched matmul plus a mask is `safe`,
    too. log(sigmoid(x)) and log(exp(x) + exp(y)) are computed
    by softplus, and atan(y / x) from x / y where that is smaller.
    Operations that become unused are left to CSE.

    Needs: a module after import.

    Holds afterwards: these formulas and their gradients are finite wherever
    those of the PyTorch functions that they stand for are.

    Example:

    ```mlir
    func.func @forward(%x: tensor<4x3xf32>) -> tensor<4x3xf32> {
      %p = nn.sigmoid %x : tensor<4x3xf32>
      %y = nn.log %p : tensor<4x3xf32>
      return %y : tensor<4x3xf32>
    }
    ```
    becomes
    ```mlir
    func.func @forward(%x: tensor<4x3xf32>) -> tensor<4x3xf32> {
      %p = nn.sigmoid %x : tensor<4x3xf32>
      %n = nn.neg %x : tensor<4x3xf32>
      %s = nn.softplus %n : tensor<4x3xf32>
      %y = nn.neg %s : tensor<4x3xf32>
      return %y : tensor<4x3xf32>
    }
    ```

    Refuses: nothing.
  }];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

def AppendLoss : Pass<"partita-append-loss", "::mlir::ModuleOp"> {
  let summary = "make @step, @eval and @predict of @forward";
  let description = [{
    What: replaces `@forward` by three copies. `@step` returns the mean loss
    over the global batch, `@eval` the loss of every sample and position and,
    for classes, whether it was predicted right; `@predict` returns the
    model's results. Labels become an argument named `labels`; for causal_lm
    the runtime fills it from the input that `partita.token_input` names.

    A result that lies between 0 and 1 by its structure holds probabilities. A
    cross-entropy then starts from the logits behind it, or else from a guarded
    logarithm. Where structure does not tell, the setting `assumed-logits` makes
    the program look at the first batch.

    For top-k accuracy and perplexity `@eval` also returns `label_ranks` and,
    where the losses are something else, `cross_entropy`. So it does for a
    model's own loss that contains one nn.cross_entropy. With class weights it
    returns each position's share of the denominator as `weights`.

    The batch is the first argument's dimension `nn.batch_dim`. A result whose
    first dimension is not as long has no row per sample: `@predict` leaves it
    out. Where it is the loss (output:NAME), `@eval` returns the terms of its
    final sum or mean, or else the batch's loss for each sample. Any other
    result of one element is a metric, which `@eval` returns in the same way as
    `metric:NAME` and `divisor:NAME`. The rest get a remark.

    For dpo, the arguments `pairs` and `reference_log_ratios` follow the labels,
    and the loss is a mean over the pairs of answers in the packed rows.

    With `terms`, each result's labels are an argument of its name. `@step`
    returns the weighted sum, and writes each term to a variable for the log.
    The terms are metrics of `@eval`, whose `losses` repeat the first;
    the runtime adds them up by the setting `term-weights`.

    For a segmentation `@eval` also counts, by sample and class, the positions
    that are predicted, actual and both (`classes:...`).

    Each nn.assume becomes an nn.note_violation of the samples that break it.

    Needs: a module after import.

    Holds afterwards: `@step`, `@eval` and `@predict`; no `@forward`. Results
    of the last two begin with the batch.

    Example (loss=cross_entropy):

    ```mlir
    func.func @forward(%x: tensor<4x3xf32> {nn.name = "x", nn.batch_dim = 0 : i64})
        -> (tensor<4x3xf32> {nn.name = "logits"}) {
      %y = nn.relu %x : tensor<4x3xf32>
      return %y : tensor<4x3xf32>
    }
    ```
    becomes, for `@step`,
    ```mlir
    func.func @step(%x: tensor<4x3xf32> {...}, %labels: tensor<4xi64> {...}) -> tensor<f32> {
      %y = nn.relu %x : tensor<4x3xf32>
      %l = nn.cross_entropy %y, %labels {axis = 1 : i64, reweighted} : tensor<4x3xf32>, tensor<4xi64>
      %m = nn.reduce sum %l {axes = array<i64: 0>, scale = 2.500000e-01 : f64} : tensor<4xf32>
      return %m : tensor<f32>
    }
    ```

    Refuses: a model without a floating-point result, a class axis that is no
    dimension of it, an unknown loss, an output name that does not exist,
    labels for a result that does not begin with the batch, causal_lm without a
    token input that fits the result, class weights that do not fit the classes.
  }];
  let options = [
    Option<"loss", "loss", "std::string", "\"cross_entropy\"",
           "cross_entropy, causal_lm, dpo, bce, mse, l1, huber or output:NAME">,
    Option<"output", "output", "std::string", "\"\"",
           "the result the loss is taken of; default: the first">,
    Option<"outputKind", "output-kind", "std::string", "\"auto\"",
           "what that result holds: auto, logits or probabilities">,
    Option<"classAxis", "class-axis", "int64_t", "::partita::kDefaultClassAxis",
           "the class dimension; default: 1, for causal_lm the last">,
    Option<"ignoreIndex", "ignore-index", "int64_t", "-100",
           "the label that cross_entropy and causal_lm ignore">,
    Option<"labelSmoothing", "label-smoothing", "double", "0.0",
           "the share of the uniform distribution in their targets">,
    ListOption<"classWeights", "class-weights", "double",
               "their weight of each class">,
    Option<"huberDelta", "huber-delta", "double", "1.0",
           "the error from which huber is linear">,
    Option<"dpoBeta", "dpo-beta", "double", "0.1",
           "the factor of the rewards of dpo">,
    ListOption<"terms", "terms", "std::string",
               "RESULT=KIND[:WEIGHT]; their sum replaces loss and output">,
    Option<"mustLearn", "must-learn", "bool", "false",
           "refuse a loss that is always 0, with which a program only predicts">
  ];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

def ExpandGroupNorms : Pass<"partita-expand-group-norms", "::mlir::ModuleOp"> {
  let summary = "write group norms as statistics and point-wise operations";
  let description = [{
    What: nn.group_norm becomes two nn.group_mean, which can be split along the
    image, and point-wise operations, which fuse with what follows.

    Needs: partita-build-gradients, which takes the gradient of the whole layer.

    Holds afterwards: no nn.group_norm.

    Example:

    ```mlir
    func.func @step(%x: tensor<2x8x5xf32>, %g: tensor<8xf32>, %b: tensor<8xf32>) -> tensor<2x8x5xf32> {
      %y = nn.group_norm %x, %g, %b {eps = 1.000000e-05 : f64, group_size = 4 : i64} : tensor<2x8x5xf32>, tensor<8xf32>
      return %y : tensor<2x8x5xf32>
    }
    ```
    becomes (x - mean) * (g / sqrt(variance + eps)) + b, with statistics of the
    shape [2, 8].

    Refuses: nothing.
  }];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

def ExpandTraining : Pass<"partita-expand-training", "::mlir::ModuleOp"> {
  let summary = "expand what behaves differently in training";
  let description = [{
    What: in `@step`, nn.batch_norm becomes batch statistics, nn.normalize
    and an update of the running statistics, and nn.dropout a product with
    nn.dropout_mask. In `@eval` and `@predict` the first normalises with the
    running statistics and the second passes through. A select on whether the
    dropout of 1 equals 1, by which a model asks for the mode, becomes one of
    its operands. A convolution's bias b becomes b - stop_gradient(b) before a
    batch norm in training or an instance norm, which would subtract it again.

    Needs: `@step`, `@eval`, `@predict`.

    Holds afterwards: no nn.batch_norm and no nn.dropout.

    Example:

    ```mlir
    func.func @step(%x: tensor<4x3xf32>) -> tensor<4x3xf32> {
      %y = nn.dropout %x {ratio = 5.000000e-01 : f64, stream = 1 : i64} : tensor<4x3xf32>
      return %y : tensor<4x3xf32>
    }
    ```
    becomes
    ```mlir
    func.func @step(%x: tensor<4x3xf32>) -> tensor<4x3xf32> {
      %m = nn.dropout_mask {global_shape = array<i64: 4, 3>, ratio = 5.000000e-01 : f64,
                            start = array<i64: 0, 0>, stream = 1 : i64} : tensor<4x3xf32>
      %y = nn.mul %x, %m : tensor<4x3xf32>, tensor<4x3xf32>
      return %y : tensor<4x3xf32>
    }
    ```

    Refuses: nothing.
  }];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

def MarkHiddenMatrices : Pass<"partita-mark-hidden-matrices", "::mlir::ModuleOp"> {
  let summary = "find the weights that Muon is for";
  let description = [{
    What: marks the weights of linear layers, convolutions and experts behind
    which a further weight follows. Embeddings, heads and routers stay unmarked.

    Needs: the model before the rewrites that depend on a plan.

    Holds afterwards: these weights have `partita.hidden_matrices`, which counts
    the experts of a stack and is 1 for others.

    Example:

    ```mlir
    nn.variable @hidden parameter : tensor<4x4xf32> = dense<1.0> : tensor<4x4xf32>
    nn.variable @head parameter : tensor<4x2xf32> = dense<1.0> : tensor<4x2xf32>
    func.func @forward(%x: tensor<8x4xf32>) -> tensor<8x2xf32> {
      %v = nn.read @hidden : tensor<4x4xf32>
      %w = nn.read @head : tensor<4x2xf32>
      %h = nn.matmul %x, %v : tensor<8x4xf32>, tensor<4x4xf32>
      %y = nn.matmul %h, %w : tensor<8x4xf32>, tensor<4x2xf32>
      return %y : tensor<8x2xf32>
    }
    ```
    marks `@hidden` alone.
  }];
  let dependentDialects = ["::partita::PartitaDialect"];
}

def BuildGradients : Pass<"partita-build-gradients", "::mlir::ModuleOp"> {
  let summary = "append gradients and optimizer updates to @step";
  let description = [{
    What: walks `@step` backwards from the loss, asks every operation for its
    vector-Jacobian product, adds up the gradients of values with several
    uses, and appends one optimizer operation per parameter, the last layer's
    first. Optimizer state becomes variables. A parameter that does not
    influence the loss becomes a constant. Every hyperparameter
    of an optimizer is an option too, such as `momentum` or `weight-decay`.
    `groups` give parameters other values, and an `lr_scale`; later ones win.
    The rule of an nn.custom_gradient is inlined in place of a product.

    Needs: `@step` with one scalar result, after partita-expand-training.

    Holds afterwards: each parameter has one gradient and one update; integer
    paths carry none. Gradients have `nn.pass = #nn.pass<backward>` and updates
    `nn.pass = #nn.pass<update>`; all that was there before is forward.

    Example (optimizer=sgd):

    ```mlir
    nn.variable @w parameter : tensor<3xf32> = dense<1.0> : tensor<3xf32>
    func.func @step(%x: tensor<3xf32>) -> tensor<f32> {
      %w = nn.read @w : tensor<3xf32>
      %y = nn.mul %x, %w : tensor<3xf32>, tensor<3xf32>
      %l = nn.reduce sum %y {axes = array<i64: 0>} : tensor<3xf32>
      return %l : tensor<f32>
    }
    ```
    gains
    ```mlir
      %one = nn.constant dense<1.000000e+00> : tensor<f32> {nn.pass = #nn.pass<backward>}
      %dy = nn.broadcast %one {nn.pass = #nn.pass<backward>} : tensor<f32> -> tensor<3xf32>
      %g = nn.mul %dy, %x {nn.pass = #nn.pass<backward>} : tensor<3xf32>, tensor<3xf32>
      nn.sgd @w, %g {nn.pass = #nn.pass<update>} : tensor<3xf32>
    ```

    Refuses: an operation on a parameter's path that has no gradient (named
    with the parameters it blocks), a program without parameters.
  }];
  let options = [
    Option<"optimizer", "optimizer", "std::string", "\"sgd\"",
           "name of the optimizer">,
    Option<"lr", "lr", "double", "0.01", "default learning rate">,
    Option<"lossScale", "loss-scale", "double", "0.0",
           "what the loss is multiplied by at first, for gradients in fp16; 0: "
           "not scaled">,
    Option<"clipNorm", "clip-norm", "double", "0.0",
           "the largest global norm of the gradients; 0: not clipped">,
    ListOption<"groups", "groups", "std::string", "PATTERN:NAME=X">,
    Option<"mayLackGradients", "may-lack-gradients", "bool", "false",
           "refuse parameters whose gradient is always 0 because of a rounding, "
           "where an exporter may have dropped its rule">
  ];
  let statistics = [
    Statistic<"numParameters", "parameters", "parameters with an update">
  ];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

def MixedPrecision : Pass<"partita-narrow-products", "::mlir::ModuleOp"> {
  let summary = "run the matmuls and convolutions of @step in mixed precision";
  let description = [{
    What: in `@step`, the factors of nn.matmul, nn.attention, nn.conv and its two
    gradients become copies in a 16-bit type, which tensor cores multiply. Sums
    are f32; those that are activations or their gradients are then stored, moved
    and resharded in 16 bits. All other values stay f32: master weights,
    gradients of parameters, residual streams, statistics, logits, optimizer
    state. Samples look up embeddings in the copy of their table. A value has one copy, which the
    backward pass keeps in place of the value where it can. Matmuls with
    constants, which interpolate, stay as they are. So do the nodes that the
    module lists in `nn.float32_nodes`, outer products with integers such as
    positions, and the gradients of both. With the type tf32 no value
    changes: matmuls and convolutions get the attribute `tf32`.

    Needs: `@step` after partita-build-gradients.

    Holds afterwards: the module has `partita.precision`.

    Example (type=bf16):

    ```mlir
    func.func @step(%x: tensor<4x3xf32>, %w: tensor<3x2xf32>) -> tensor<f32> {
      %y = nn.matmul %x, %w : tensor<4x3xf32>, tensor<3x2xf32>
      %l = nn.reduce sum %y {axes = array<i64: 0, 1>} : tensor<4x2xf32>
      return %l : tensor<f32>
    }
    ```
    becomes
    ```mlir
    func.func @step(%x: tensor<4x3xf32>, %w: tensor<3x2xf32>) -> tensor<f32> {
      %a = nn.cast %x : tensor<4x3xf32> -> tensor<4x3xbf16>
      %b = nn.cast %w : tensor<3x2xf32> -> tensor<3x2xbf16>
      %y = nn.matmul %a, %b {wide} : tensor<4x3xbf16>, tensor<3x2xbf16>
      %l = nn.reduce sum %y {axes = array<i64: 0, 1>} : tensor<4x2xf32>
      return %l : tensor<f32>
    }
    ```

    Refuses: an unknown type, a module without a training step.
  }];
  let options = [
    Option<"type", "type", "std::string", "\"bf16\"",
           "bf16, fp16 or tf32">,
    Option<"evaluation", "evaluation", "bool", "false",
           "treat @eval and @predict alike">,
    Option<"fastAttention", "fast-attention", "bool", "false",
           "give attention in 16 bits the attribute `fast`">
  ];
  let statistics = [
    Statistic<"numMatmuls", "products", "matmuls and convolutions downcast">
  ];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

def JoinPads : Pass<"partita-join-pads", "::mlir::ModuleOp"> {
  let summary = "make the gradient of a split one concat";
  let description = [{
    What: in `@step`, a sum of activations that are padded with zeros so that
    they lie side by side becomes their nn.concat.

    Needs: `@step` after partita-build-gradients.

    Holds afterwards: the same values.

    Example:

    ```mlir
    func.func @step(%a: tensor<4x2xf32> {nn.batch_dim = 0 : i64}, %b: tensor<4x3xf32>) -> tensor<4x5xf32> {
      %p = nn.pad %a {low = array<i64: 0, 0>, interior = array<i64: 0, 0>, high = array<i64: 0, 3>} : tensor<4x2xf32>
      %q = nn.pad %b {low = array<i64: 0, 2>, interior = array<i64: 0, 0>, high = array<i64: 0, 0>} : tensor<4x3xf32>
      %y = nn.add %q, %p : tensor<4x5xf32>, tensor<4x5xf32>
      return %y : tensor<4x5xf32>
    }
    ```
    becomes the concat of `%a` and `%b` along axis 1.

    Refuses: nothing. Pads that overlap or leave a gap stay.
  }];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

def Rematerialize : Pass<"partita-rematerialize", "::mlir::ModuleOp"> {
  let summary = "let gradients compute activation functions again";
  let description = [{
    What: where point-wise operations of the backward pass read results of
    point-wise operations or batch norms, they get copies of those operations,
    if fewer bytes are saved that way. The copies become part of the gradient's
    loop. This fuses GELU, SwiGLU and any other activation, however it is
    spelled. Each user of a 16-bit tensor gets its own cast. Tensors that all
    samples share are not counted, so the choice is the same for any batch.

    Needs: `@step` after partita-build-gradients.

    Holds afterwards: copies have `nn.rematerialized`, so that CSE keeps them.

    Example:

    ```mlir
    func.func @step(%x: tensor<4xf32>, %dy: tensor<4xf32>) -> tensor<f32> {
      %s = nn.sigmoid %x : tensor<4xf32>
      %l = nn.reduce sum %s {axes = array<i64: 0>} : tensor<4xf32>
      %dx = nn.mul %dy, %s {nn.pass = #nn.pass<backward>} : tensor<4xf32>, tensor<4xf32>
      nn.assign @g, %dx {nn.pass = #nn.pass<backward>} : tensor<4xf32>
      return %l : tensor<f32>
    }
    nn.variable @g state : tensor<4xf32> = dense<0.0> : tensor<4xf32>
    ```
    becomes a step whose `%dx` reads a second nn.sigmoid of `%x`.

    Refuses: nothing.
  }];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

def LogScalars : Pass<"partita-log-scalars", "::mlir::ModuleOp"> {
  let summary = "write the scalars beside a model's own loss for the log";
  let description = [{
    What: if the loss is an output, `@forward` writes each further output of one
    element to a variable "step scalar NAME". Only `@step` keeps these writes,
    and the program adds their values to the metrics of each step. An output is
    skipped if it needs an input that neither the loss nor a prediction reads.

    Needs: `@forward`.

    Holds afterwards: the new variables are f32 scalars with the role `metric`.

    Example (loss=output:cost):

    ```mlir
    func.func @forward(%x: tensor<4xf32> {nn.name = "x", nn.batch_dim = 0 : i64}, %e: tensor<4xf32> {nn.name = "extra", nn.batch_dim = 0 : i64}) -> (tensor<f32> {nn.name = "cost"}, tensor<f32> {nn.name = "most"}, tensor<f32> {nn.name = "total"}) {
      %c = nn.reduce sum %x {axes = array<i64: 0>} : tensor<4xf32>
      %m = nn.reduce max %x {axes = array<i64: 0>} : tensor<4xf32>
      %t = nn.reduce sum %e {axes = array<i64: 0>} : tensor<4xf32>
      return %c, %m, %t : tensor<f32>, tensor<f32>, tensor<f32>
    }
    ```
    gains an `nn.assign` of a copy of `%m`. The output `total` would need the
    input `extra`.

    Refuses: nothing.
  }];
  let options = [
    Option<"loss", "loss", "std::string", "\"output:loss\"",
           "the loss, as partita-append-loss takes it">
  ];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

def BalanceExperts : Pass<"partita-balance-experts", "::mlir::ModuleOp"> {
  let summary = "count the tokens of each expert, and add the balancing loss";
  let description = [{
    What: each layer of experts in `@step` gets a variable LAYER.load, to which
    the step writes how many unpadded tokens chose each expert. With a weight,
    the balancing loss of transformers is added to the step's loss. Its counts
    are marked `nn.statistic`: they are summed over all ranks, but each
    micro-batch has its own.

    Needs: `@step` with its loss and without gradients.

    Holds afterwards: the new variables have the role `metric`.

    Example:

    ```mlir
    func.func @step(%scores: tensor<8x4xf32>, %x: tensor<8x16xf32>, %w: tensor<4x16x32xf32>) -> tensor<f32> {
      %top = nn.top_k %scores {axis = 1 : i64} : tensor<8x4xf32> -> tensor<8x2xi64>
      %0 = nn.routed_matmul %x, %w, %top {limit = 4 : i64} : tensor<8x16xf32>, tensor<4x16x32xf32>, tensor<8x2xi64> -> tensor<8x32xf32>
      %1 = nn.reduce sum %0 {axes = array<i64: 0, 1>} : tensor<8x32xf32>
      return %1 : tensor<f32>
    }
    ```
    gains an `nn.scatter_add` of ones by `%top`, and its assignment.

    Refuses: a weight for a model without experts, with routers whose logits are
    not those of a linear layer, or with layers of different sizes.
  }];
  let options = [
    Option<"weight", "weight", "double", "0.0",
           "the factor of the balancing loss; 0 for none">
  ];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

#endif // PARTITA_PASSES_TRAIN_PASSES_TD
