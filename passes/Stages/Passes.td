//===- Passes.td - The stages of a pipeline ----------------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_STAGES_PASSES_TD
#define PARTITA_PASSES_STAGES_PASSES_TD

include "mlir/Pass/PassBase.td"

def PreparePipeline : Pass<"partita-prepare-pipeline", "::mlir::ModuleOp"> {
  let summary = "give a pipeline micro-batches if its model allows them";
  let description = [{
    What: runs `partita-prepare-accumulation` on a module that names no
    micro-batch, and leaves the size to `partita-assign-stages`, which knows the
    batch shards. A model whose samples mix gets a warning, and runs with one
    micro-batch.

    Needs: the train phase.

    Holds afterwards: if the step can be accumulated, the module has
    `dist.micro_batch`, and `partita.open_micro_batch` if this pass has set it.

    Example:

    ```mlir
    func.func @step(%x: tensor<8xf32> {nn.batch_dim = 0 : i64}) -> tensor<f32> {
      %loss = nn.reduce sum %x {axes = array<i64: 0>} : tensor<8xf32>
      return %loss : tensor<f32>
    }
    ```
    gets `dist.micro_batch = array<i64: 1>`.

    Refuses: nothing.
  }];
  let dependentDialects = ["::partita::dist::DistDialect",
                           "::partita::nn::NNDialect"];
}

def AssignStages : Pass<"partita-assign-stages", "::mlir::ModuleOp"> {
  let summary = "give every layer of a pipeline its stage";
  let description = [{
    What: sets `dist.stage` on the assignments, and on the forward and backward
    operations that depend on both a parameter and an input. Stages begin at
    `first-layers`, and `rules` win over these. Where neither names every stage,
    the cuts are those with the shortest estimated step that fit the module's
    machine. An open micro-batch size becomes one that gives each pipeline rank
    about four micro-batches, or a smaller one if memory is short.

    Needs: `dist.pipeline`, and the splits of all operations. Without
    `dist.pipeline` it does nothing.

    Holds afterwards: stages never fall along the forward dataflow and never
    rise along the backward one. A gradient has the stage of its layer, and a
    sum of gradients the least of theirs. @eval and @predict use each weight in
    a stage in which @step does. Rematerialized values stay inside their stage.
    `partita.first_layers` and `partita.stage_rules` record the assignment.

    Example (first-layers=fc2):

    ```mlir
    module attributes {dist.grid = #dist.grid<data = 1>, dist.pipeline = #dist.pipeline<placement = [0, 1], order = gpipe>} {
      nn.variable @w parameter : tensor<8xf32> = dense<1.0> : tensor<8xf32>
      func.func @step(%x: tensor<8xf32>) -> tensor<f32> {
        %w = nn.read @w : tensor<8xf32>
        %y = nn.mul %x, %w : tensor<8xf32>, tensor<8xf32> loc("fc1")
        %loss = nn.reduce sum %y {axes = array<i64: 0>} : tensor<8xf32> loc("fc2")
        return %loss : tensor<f32>
      }
    }
    ```
    gives the `nn.mul` stage 0, and the `nn.reduce` stage 1.

    Refuses: more stages than layers; names and patterns that match nothing;
    rules against the dataflow, or that leave a stage empty; running statistics
    that two stages use; more than 4096 micro-batches; tables of shards over the
    first axis if pipeline ranks differ in width.
  }];
  let options = [
    ListOption<"firstLayers", "first-layers", "std::string",
               "the first layer of each stage after the first">,
    ListOption<"rules", "rules", "std::string",
               "PATTERN=K puts modules or nodes into stage K; later ones win">
  ];
  let dependentDialects = ["::partita::dist::DistDialect"];
}

#endif // PARTITA_PASSES_STAGES_PASSES_TD
