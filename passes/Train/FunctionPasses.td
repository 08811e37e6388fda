//===- FunctionPasses.td - Passes for --function -----------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
// From @forward to a forward and a backward pass without a loss.
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_FUNCTIONPASSES_TD
#define PARTITA_PASSES_TRAIN_FUNCTIONPASSES_TD

include "mlir/Pass/PassBase.td"

class CallerLayoutOption<string name, string default, string help>
    : Option<name, name, "::partita::nn::CallerLayout",
             "::partita::nn::CallerLayout::" # default, help, [{
  ::llvm::cl::values(
      clEnumValN(::partita::nn::CallerLayout::first, "first",
                 "whole, on the first rank"),
      clEnumValN(::partita::nn::CallerLayout::replicated, "replicated",
                 "whole, on every rank"),
      clEnumValN(::partita::nn::CallerLayout::rows, "rows",
                 "divided as by torch.chunk"))
}]>;

def MakeFunction : Pass<"partita-make-function", "::mlir::ModuleOp"> {
  let summary = "make @step of @forward, without a loss";
  let description = [{
    What: renames `@forward`, keeps what runs in the chosen mode, and records in
    `partita.function` how the caller's tensors lie.

    Needs: `@forward` after the import phase.

    Holds afterwards: `@step` returns the model's outputs, and is the only
    function.

    Example (data=first):

    ```mlir
    func.func @forward(%x: tensor<3xf32>) -> tensor<3xf32> {
      %y = nn.relu %x : tensor<3xf32>
      return %y : tensor<3xf32>
    }
    ```
    becomes
    ```mlir
    module attributes {partita.function = {data = "first", weights = "replicated"}} {
      func.func @step(%x: tensor<3xf32>) -> tensor<3xf32> {
    ```

    Refuses: a module without `@forward`.
  }];
  let options = [
    CallerLayoutOption<"weights", "replicated",
                       "how weights and their gradients lie">,
    CallerLayoutOption<"data", "rows",
                       "how inputs, outputs and their gradients lie">,
    Option<"evaluates", "evaluates", "bool", "false",
           "dropout and batch norm are in eval mode">
  ];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

def BuildBackward : Pass<"partita-build-backward", "::mlir::ModuleOp"> {
  let summary = "append the backward pass to a function";
  let description = [{
    What: adds an argument for the gradient of each output that depends on a
    parameter or on one of `inputs`, and differentiates as
    partita-build-gradients does. The gradients of `inputs` become results. That
    of a parameter goes to an update by the optimizer `export`, by which the
    planner finds it. Parameters without a gradient are frozen.

    Needs: `@step` after partita-make-function and partita-expand-training.

    Holds afterwards: the new arguments and results have `partita.gradient_of`,
    and no forward operation depends on them.

    Example (inputs=x):

    ```mlir
    module attributes {partita.function = {}} {
      nn.variable @w parameter : tensor<3xf32> = dense<1.0> : tensor<3xf32>
      func.func @step(%x: tensor<3xf32> {nn.name = "x"}) -> (tensor<3xf32> {nn.name = "y"}) {
        %w = nn.read @w : tensor<3xf32>
        %y = nn.mul %x, %w : tensor<3xf32>, tensor<3xf32>
        return %y : tensor<3xf32>
      }
    }
    ```
    gains the argument `%dy` and
    ```mlir
      %dx = nn.mul %dy, %w {nn.pass = #nn.pass<backward>} : tensor<3xf32>, tensor<3xf32>
      %dw = nn.mul %dy, %x {nn.pass = #nn.pass<backward>} : tensor<3xf32>, tensor<3xf32>
    ```

    Refuses: an input that does not exist or has integers; outputs whose
    gradients reach nothing that is asked for; an operation on the way that has
    no gradient.
  }];
  let options = [
    Option<"weights", "weights", "bool", "true",
           "compute the gradients of the parameters">,
    ListOption<"inputs", "inputs", "std::string",
               "the inputs whose gradients are computed">,
    Option<"output", "output", "std::string", "\"\"",
           "the only output that has a gradient">,
    Option<"mayLackGradients", "may-lack-gradients", "bool", "false",
           "as in partita-build-gradients">
  ];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

#endif // PARTITA_PASSES_TRAIN_FUNCTIONPASSES_TD
