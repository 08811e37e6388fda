//===- Passes.td - The search for a plan -------------------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_PASSES_TD
#define PARTITA_PASSES_PLAN_SEARCH_PASSES_TD

include "mlir/Pass/PassBase.td"

def AutoPlan : Pass<"partita-auto-plan", "::mlir::ModuleOp"> {
  let summary = "search and apply the plan with the shortest simulated step";
  let description = [{
    What: chooses the grid, the split of every layer, the sync method of every
    parameter and the bucket size for the module's `dist.machine`, or for a
    nominal one. The best few plans are lowered on copies of the module, by the
    two pipelines of the options, and simulated. `partita-plan-pipeline` runs
    this pass with a user's grid and rules as constraints; where these leave
    nothing to search, the pass only applies them. On a known machine the plan
    may cut the model into stages.

    Needs: `@step`, as the train phase makes it.

    Holds afterwards: `dist.grid`, `dist.split` and `dist.sync`, as after
    `partita-assign-splits`, `partita-propagate-splits` and
    `partita-choose-sync`.

    Example (ranks=2, after `partita-train-pipeline`):

    ```mlir
    nn.variable @w parameter : tensor<4096x4096xf32> = dense<0.0> : tensor<4096x4096xf32>
    func.func @forward(%x: tensor<4x4096xf32> {nn.name = "x", nn.batch_dim = 0 : i64})
        -> (tensor<4x4096xf32> {nn.name = "y"}) {
      %w = nn.read @w : tensor<4096x4096xf32>
      %y = nn.matmul %x, %w : tensor<4x4096xf32>, tensor<4096x4096xf32> loc("fc")
      return %y : tensor<4x4096xf32>
    }
    ```
    The weight is far larger than the activations, so it is sharded:
    ```mlir
      %y = nn.matmul %x, %w {dist.split = #dist.split<n = [data]>}
    ```

    Refuses: more ranks than the machine has devices; a model that fits under
    no plan; an operation without a cost. A candidate that fails a pass or a
    verifier is reported as a bug of the compiler.
  }];
  let options = [
    Option<"ranks", "ranks", "int64_t", "0",
           "number of ranks; 0: one on each device of the machine">,
    Option<"partitionPipeline", "partition-pipeline", "std::string",
           [{"partita-spmd-pipeline"}], "partitions a candidate">,
    Option<"schedulePipeline", "schedule-pipeline", "std::string",
           [{"partita-schedule-pipeline"}], "schedules a candidate">
  ];
  let dependentDialects = ["::mlir::arith::ArithDialect",
                           "::mlir::math::MathDialect",
                           "::partita::dist::DistDialect",
                           "::partita::nn::NNDialect",
                           "::partita::spmd::SPMDDialect"];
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

#endif // PARTITA_PASSES_PLAN_SEARCH_PASSES_TD
