//===- Passes.td - Schedules of pipelines ------------------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_ORDER_PASSES_TD
#define PARTITA_PASSES_SCHEDULE_ORDER_PASSES_TD

include "mlir/Pass/PassBase.td"

def OrderCalls : Pass<"partita-order-calls", "::mlir::ModuleOp"> {
  let summary = "order the calls of each pipeline rank";
  let description = [{
    What: gives each class an `spmd.schedule` with the order and the warm-up of
    `dist.pipeline`. Where a rank holds several stages, the pass simulates a few
    such orders with the times of the cost model and takes the fastest.

    Needs: a partitioned module whose functions have `spmd.begin` marks. Without
    `dist.pipeline` it does nothing.

    Holds afterwards: the classes of a pipeline rank have equal schedules, without
    transfers, and no pipeline ranks wait for each other. Calls that recur on
    later micro-batches stand in an `spmd.repeat`.

    Example:

    ```mlir
    module attributes {dist.grid = #dist.grid<pipe = 2>,
        dist.pipeline = #dist.pipeline<placement = [0, 1], order = one_f_one_b>} {
      spmd.class @c0 ranks [0]
      spmd.class @c1 ranks [1]
      func.func @step_c0(%x: tensor<8xf32>) attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
        spmd.begin forward
        spmd.send %x on 0 to 1 {peers = array<i64: 1>} : tensor<8xf32>
        spmd.begin backward
        %dx = spmd.receive on 1 from 1 {peers = array<i64: 1>} : tensor<8xf32>
        spmd.begin update
        return
      }
      func.func @step_c1() attributes {spmd.class = @c1, spmd.phase = #spmd.phase<step>} {
        spmd.begin forward stage 1
        %x = spmd.receive on 0 from 0 {peers = array<i64: 0>} : tensor<8xf32>
        spmd.begin backward stage 1
        spmd.send %x on 1 to 0 {peers = array<i64: 0>} : tensor<8xf32>
        spmd.begin update
        return
      }
    }
    ```
    gets for each class a forward call, a backward call and the update.

    Refuses: a channel without both ends; channels that form a cycle; more than
    4096 micro-batches.
  }];
}

def PlaceTransfers : Pass<"partita-place-transfers", "::mlir::ModuleOp"> {
  let summary = "put the transfers of a pipeline between its calls";
  let description = [{
    What: simulates the calls of all schedules with the times of the cost model,
    and inserts an `spmd.transfer` where messages begin. A transfer sends and
    receives at once where it can, and a receive stands before the call that it
    overlaps. Transfers that the schedules had are placed anew.

    Needs: a schedule for each class, with any valid order of calls. Without
    `dist.pipeline` it does nothing.

    Holds afterwards: the schedules are projections of one order in which every
    dependency points forward, so they cannot deadlock even if every send
    blocks. Periodic stretches stand in an `spmd.repeat`.

    Example:

    ```mlir
    module attributes {dist.grid = #dist.grid<pipe = 2>,
        dist.pipeline = #dist.pipeline<placement = [0, 1], order = one_f_one_b>} {
      spmd.class @c0 ranks [0]
      spmd.class @c1 ranks [1]
      spmd.schedule @c0 {
        spmd.call forward batch 0
        spmd.call backward batch 0
        spmd.call update
      }
      spmd.schedule @c1 {
        spmd.call forward stage 1 batch 0
        spmd.call backward stage 1 batch 0
        spmd.call update
      }
      func.func @step_c0(%x: tensor<8xf32>) attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
        spmd.begin forward
        spmd.send %x on 0 to 1 {peers = array<i64: 1>} : tensor<8xf32>
        spmd.begin backward
        %dx = spmd.receive on 1 from 1 {peers = array<i64: 1>} : tensor<8xf32>
        spmd.begin update
        return
      }
      func.func @step_c1() attributes {spmd.class = @c1, spmd.phase = #spmd.phase<step>} {
        spmd.begin forward stage 1
        %x = spmd.receive on 0 from 0 {peers = array<i64: 0>} : tensor<8xf32>
        spmd.begin backward stage 1
        spmd.send %x on 1 to 0 {peers = array<i64: 0>} : tensor<8xf32>
        spmd.begin update
        return
      }
    }
    ```
    gets `spmd.transfer send 0 batch 0` and `spmd.transfer receive 1 batch 0`
    between the two passes of `@c0`.

    Refuses: orders in which pipeline ranks wait for each other; classes of a
    pipeline rank with different calls.
  }];
}

#endif // PARTITA_PASSES_SCHEDULE_ORDER_PASSES_TD
