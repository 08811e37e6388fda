//===- Passes.td - Passes of the Partition phase ----------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
// From global tensors with splits to local tensors with collectives.
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PARTITION_PASSES_TD
#define PARTITA_PASSES_PARTITION_PASSES_TD

include "mlir/Pass/PassBase.td"

def PrepareAccumulation : Pass<"partita-prepare-accumulation",
                               "::mlir::ModuleOp"> {
  let summary = "make the backward pass independent of sums over the batch";
  let description = [{
    What: where the loss is divided by a count taken from the data, divides the
    finished gradients by it instead of every sample's. Other counts, as those of
    a sum of means, are taken from variables that hold an input's whole batch.
    With `counts-ahead` the first kind is too, unless it takes a layer to compute.
    Does nothing without `dist.micro_batch`.

    Needs: `@step` after the train phase.

    Holds afterwards: all functions can be split into micro-batches.

    Example:

    ```mlir
    module attributes {dist.micro_batch = array<i64: 2>} {
      nn.variable @w parameter : tensor<f32> = dense<1.0> : tensor<f32>
      func.func @step(%x: tensor<4xf32> {nn.batch_dim = 0 : i64}) -> tensor<f32> {
        %w = nn.read @w : tensor<f32>
        %count = nn.reduce sum %x {axes = array<i64: 0>} : tensor<4xf32>
        %loss = nn.div %w, %count : tensor<f32>, tensor<f32>
        %terms = nn.div %x, %count {nn.pass = #nn.pass<backward>} : tensor<4xf32>, tensor<f32>
        %g = nn.reduce sum %terms {axes = array<i64: 0>, nn.pass = #nn.pass<backward>} : tensor<4xf32>
        nn.sgd @w, %g {nn.pass = #nn.pass<update>} : tensor<f32>
        return %loss : tensor<f32>
      }
    }
    ```

    `%terms` is divided by 1 afterwards, and `%g` by `%count`.

    Refuses: samples that depend on each other other than through batch norm, as
    in a contrastive loss; a batch of more than 2^24 samples.
  }];
  let options = [
    Option<"countsAhead", "counts-ahead", "bool", "false",
           "count before the first micro-batch, so that ZeRO can shard the "
           "sums of gradients">
  ];
}

def ReturnGradients : Pass<"partita-return-gradients", "::mlir::ModuleOp"> {
  let summary = "make the gradients of a function's weights its results";
  let description = [{
    What: replaces each update by a result in the layout of its weight. If the
    weights lie in rows, the backward pass gets reads of its own, so that it
    gathers them again. Does nothing without `partita.function`.

    Needs: a planned `@step`.

    Holds afterwards: a function has no update, and begins with its reads.

    Example:

    ```mlir
    module attributes {partita.function = {}} {
      nn.variable @w parameter : tensor<3xf32> = dense<1.0> : tensor<3xf32>
      func.func @step(%dy: tensor<3xf32> {partita.gradient_of = "y"}) -> (tensor<3xf32> {nn.name = "y"}) {
        %y = nn.read @w : tensor<3xf32>
        nn.update "export" {} @w [], %dy {nn.pass = #nn.pass<update>} : tensor<3xf32>
        return %y : tensor<3xf32>
      }
    }
    ```
    becomes
    ```mlir
        return %y, %dy : tensor<3xf32>, tensor<3xf32>
    ```

    Refuses: nothing.
  }];
  let dependentDialects = ["::partita::dist::DistDialect"];
}

def RestrictFastAttention : Pass<"partita-restrict-fast-attention",
                                 "::mlir::ModuleOp"> {
  let summary = "keep attention reproducible where ranks or passes must agree";
  let description = [{
    What: removes `fast` from attention in `@step`, with a warning, in two cases.
    Ranks that repeat one attention must get the same bits, or their copies of
    the parameters would drift apart. And the masks of fast dropout depend on the
    shard, so the operations of one `stream` must have the same split.

    Needs: a planned module, after partita-recompute.

    Holds afterwards: fast attention is split along every axis of the grid, and
    alike in both passes if it has dropout.

    Example:

    ```mlir
    module attributes {dist.grid = #dist.grid<data = 2>} {
      func.func @step(%x: tensor<2x1x4x8xbf16>) {
        %y, %s = nn.attention %x, %x, %x {fast, global_shape = array<i64: 2, 1, 4, 4>, scale = 1.0 : f64} : (tensor<2x1x4x8xbf16>, tensor<2x1x4x8xbf16>, tensor<2x1x4x8xbf16>) -> (tensor<2x1x4x8xbf16>, tensor<2x1x4x2xf32>)
        return
      }
    }
    ```

    Both ranks compute all of it, so it loses `fast`.

    Refuses: nothing.
  }];
}

def SplitMicroBatches : Pass<"partita-split-micro-batches",
                             "::mlir::ModuleOp"> {
  let summary = "accumulate gradients over micro-batches, then update";
  let description = [{
    What: makes `@accumulate`, the forward and backward pass of a micro-batch of
    `dist.micro_batch` samples per batch shard. `@step` becomes the last
    micro-step, on the remaining samples, followed by the update. Gradients stay
    partial until then. Shards have their own trip counts unless they
    communicate in a micro-step. `@eval` and `@predict` take one micro-batch.

    Needs: a planned module.

    Holds afterwards: `dist.micro_steps` gives sizes and trip counts; it is
    absent if every shard fits one micro-batch.

    Example:

    ```mlir
    module attributes {dist.grid = #dist.grid<data = 1>, dist.micro_batch = array<i64: 3>} {
      nn.variable @w parameter : tensor<f32> = dense<1.0> : tensor<f32>
      func.func @step(%x: tensor<8xf32> {nn.batch_dim = 0 : i64}) {
        %g = nn.reduce sum %x {axes = array<i64: 0>, scale = 0.125 : f64} : tensor<8xf32>
        nn.sgd @w, %g : tensor<f32>
        return
      }
    }
    ```

    becomes, with two trips,

    ```mlir
    func.func @accumulate(%x: tensor<3xf32>) {
      %g = nn.reduce sum %x {axes = array<i64: 0>, scale = 0.125} : tensor<3xf32>
      %total = nn.accumulate 0, %g : tensor<f32>
      return
    }
    func.func @step(%x: tensor<2xf32>) {
      %g = nn.reduce sum %x {axes = array<i64: 0>, scale = 0.125} : tensor<2xf32>
      %total = nn.accumulate 0, %g : tensor<f32>
      nn.sgd @w, %total : tensor<f32>
      return
    }
    ```

    Refuses: a list of sizes that is not one per batch shard; batch norm over a
    single value.
  }];
}

def CutStages : Pass<"partita-cut-stages", "::mlir::ModuleOp"> {
  let summary = "give each pipeline rank a function with its stages";
  let description = [{
    What: copies each function once for each pipeline rank, with the operations
    of that rank's stages in the order of their fragments. A value that another
    pipeline rank needs is sent to it, complete and once. Operations without
    `dist.stage`, such as masks and casts of weights, are repeated where they
    are used. A parameter that several pipeline ranks read is updated by each,
    from the same gradient, and is not sharded by ZeRO. Does nothing without
    `dist.pipeline`.

    Needs: a planned module, after partita-split-micro-batches.

    Holds afterwards: the grid begins with the axis `pipe`, functions have
    `dist.pipe_rank`, and variables `dist.held_by`.

    Example:

    ```mlir
    module attributes {dist.grid = #dist.grid<data = 1>, dist.pipeline = #dist.pipeline<placement = [0, 1], order = gpipe>} {
      func.func @predict(%x: tensor<4xf32>) -> tensor<4xf32> {
        %h = nn.relu %x {dist.stage = 0} : tensor<4xf32>
        %y = nn.tanh %h {dist.stage = 1} : tensor<4xf32>
        return %y : tensor<4xf32>
      }
    }
    ```
    becomes
    ```mlir
      func.func @predict_p0(%x: tensor<4xf32>) {
        spmd.begin forward
        %h = nn.relu %x : tensor<4xf32>
        spmd.send %h on 0 to 1 {reshard = ...} : tensor<4xf32>
        return
      }
      func.func @predict_p1(%x: tensor<4xf32>) -> tensor<4xf32> {
        spmd.begin forward stage 1
        %h = spmd.receive on 0 from 0 {reshard = ...} : tensor<4xf32>
        %y = nn.tanh %h : tensor<4xf32>
        return %y : tensor<4xf32>
      }
    ```

    Refuses: a variable that one pipeline rank assigns and another reads; tables
    of uneven shards along an axis whose size differs between pipeline ranks.
  }];
  let dependentDialects = ["::partita::spmd::SPMDDialect"];
}

def PartitionProgram : Pass<"partita-partition-program", "::mlir::ModuleOp"> {
  let summary = "make one program per rank class, on local shapes";
  let description = [{
    What: finds the classes of ranks with equal local shapes (and, with
    `dist.servers`, as many servers for their group) and copies every function
    once per class with local types. Where a value does not lie as its user
    needs it, a shortest path of moves brings it there: slices, gathers, halos,
    reductions (dialects/Dist/IR/Redistribution.h); a second user of the
    same layout shares them. A sum of two partial values stays partial, so that
    a shared weight's gradient is combined once. Ranks whose part of an
    operation is empty leave it out, but no collective.

    Needs: `dist.grid`, and `dist.split` on the operations.

    Holds afterwards: functions `@step_c0`, ..., one spmd.class per class;
    only spmd collectives communicate. Arguments and results keep their global
    type and layout (`spmd.global`, `dist.layout`), operations their split
    (`spmd.split`), for readers of the program.

    Example (a batch of 3 on 2 ranks; the class of rank 0):

    ```mlir
    module attributes {dist.grid = #dist.grid<data = 2>} {
      func.func @step(%x: tensor<3x4xf32> {dist.layout = #dist.layout<[[data], []]>, nn.name = "x"})
          -> (tensor<f32> {nn.name = "loss"}) {
        %s = nn.reduce sum %x {axes = array<i64: 0, 1>, dist.split = #dist.split<d0 = [data]>} : tensor<3x4xf32>
        return %s : tensor<f32>
      }
    }
    ```
    becomes
    ```mlir
      spmd.class @c0 ranks [0]
      spmd.class @c1 ranks [1]
      func.func @step_c0(%x: tensor<2x4xf32> {...}) -> (tensor<f32> {...}) {
        %s = nn.reduce sum %x {axes = array<i64: 0, 1>} : tensor<2x4xf32>
        %t = spmd.all_reduce sum %s over ["data"] : tensor<f32>
        return %t : tensor<f32>
      }
    ```

    Refuses: a layout that does not fit its argument; a variable that would get
    each rank's own value.
  }];
  let statistics = [
    Statistic<"numClasses", "classes", "rank classes">,
    Statistic<"numCollectives", "collectives",
              "collectives of the first class">
  ];
  let dependentDialects = ["::partita::spmd::SPMDDialect"];
}

def KeepExpertRows : Pass<"partita-keep-expert-rows", "::mlir::ModuleOp"> {
  let summary = "send nothing between the projections of sharded experts";
  let description = [{
    What: sets `own_rows` on a routed matmul whose experts are sharded, if its
    rows reach nothing but operations on single rows and routed operations with
    the same shards, all in its stage. Any other result stays a partial sum and
    is reduced. A routed matmul with ones is erased where experts are not
    sharded.

    Needs: the plan phase.

    Holds afterwards: a layer of experts with one split gathers its tokens and
    reduces its result, and has no other collective in the forward pass.

    Example:

    ```mlir
    module attributes {dist.grid = #dist.grid<data = 2>} {
      func.func @step(%x: tensor<8x16xf32>, %up: tensor<4x16x32xf32>, %down: tensor<4x32x16xf32>, %top: tensor<8x2xi64>) -> tensor<8x16xf32> {
        %0 = nn.routed_matmul %x, %up, %top {dist.split = #dist.split<expert = [data]>, limit = 4 : i64} : tensor<8x16xf32>, tensor<4x16x32xf32>, tensor<8x2xi64> -> tensor<8x2x32xf32>
        %1 = nn.routed_matmul %0, %down, %top {dist.split = #dist.split<expert = [data]>, limit = 4 : i64} : tensor<8x2x32xf32>, tensor<4x32x16xf32>, tensor<8x2xi64> -> tensor<8x16xf32>
        return %1 : tensor<8x16xf32>
      }
    }
    ```
    gives `%0` the attribute.

    Refuses: nothing.
  }];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

#endif // PARTITA_PASSES_PARTITION_PASSES_TD
