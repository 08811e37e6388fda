//===- Passes.td - Activation checkpointing ----------------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_RECOMPUTE_PASSES_TD
#define PARTITA_PASSES_RECOMPUTE_PASSES_TD

include "mlir/Pass/PassBase.td"

def ChooseRecomputation
    : Pass<"partita-choose-recomputation", "::mlir::ModuleOp"> {
  let summary = "record which activations are recomputed";
  let description = [{
    What: checks the patterns against `@step` and records them as
    `dist.recompute`, which plan files carry and `partita-recompute` applies.
    `off` cancels the patterns before it; `auto`, which is for the search, is
    skipped. Warns of a pattern that saves nothing.

    Needs: the train phase.

    Holds afterwards: every recorded pattern matches a module or a node.

    Example (patterns=act):

    ```mlir
    func.func @step(%x: tensor<8xf32>) -> tensor<f32> {
      %y = nn.tanh %x : tensor<8xf32> loc("act")
      %loss = nn.reduce sum %y {axes = array<i64: 0>} : tensor<8xf32> loc("loss")
      %dx = nn.mul %y, %y {nn.pass = #nn.pass<backward>} : tensor<8xf32>, tensor<8xf32> loc("act")
      return %loss : tensor<f32>
    }
    ```
    gets `dist.recompute = ["act"]`.

    Refuses: a pattern that matches nothing.
  }];
  let options = [
    ListOption<"patterns", "patterns", "std::string",
               "modules or nodes, or * for automatic checkpoints">
  ];
  let dependentDialects = ["::partita::dist::DistDialect"];
}

def Recompute : Pass<"partita-recompute", "::mlir::ModuleOp"> {
  let summary = "compute activations again in the backward pass";
  let description = [{
    What: for the patterns of `dist.recompute`, copies forward operations of
    `@step` to where the backward pass first reads their results. A matching
    module is recomputed from its inputs and keeps its outputs; `*` chooses the
    checkpoints that give the lowest peak. Reductions and variables are never
    copied, so batch norm updates its statistics once. In a pipeline, what one
    stage gives to another is kept, and `*` chooses for each stage. A fraction
    such as `40%` among the patterns limits them to their cheapest parts.
    With or without patterns, the backward pass of a pipeline makes its own
    16-bit casts of frozen weights, so that no micro-batch keeps one.

    Needs: `@step` with its gradients, planned or not, before it is divided into
    micro-steps. Run again, it does nothing.

    Holds afterwards: the step computes the same values. Copies keep their
    split and are marked `nn.recomputed`.

    Example:

    ```mlir
    module attributes {dist.recompute = ["act"]} {
      func.func @step(%x: tensor<8xf32>) -> tensor<f32> {
        %y = nn.tanh %x : tensor<8xf32> loc("act")
        %loss = nn.reduce sum %y {axes = array<i64: 0>} : tensor<8xf32> loc("loss")
        %dx = nn.mul %y, %y {nn.pass = #nn.pass<backward>} : tensor<8xf32>, tensor<8xf32> loc("act")
        return %loss : tensor<f32>
      }
    }
    ```
    gets a second `nn.tanh` in the backward pass, which the `nn.mul` reads.

    Refuses: a pattern that matches nothing.
  }];
  let statistics = [
    Statistic<"numRecomputed", "recomputed", "operations that run again">,
    Statistic<"keptBytes", "kept-bytes", "activations kept for the backward pass">,
    Statistic<"peakBytes", "peak-bytes", "activations at the peak">
  ];
}

#endif // PARTITA_PASSES_RECOMPUTE_PASSES_TD
