//===- Passes.td - Passes that use host memory -------------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_OFFLOAD_PASSES_TD
#define PARTITA_PASSES_OFFLOAD_PASSES_TD

include "mlir/Pass/PassBase.td"

def OffloadBuffers : Pass<"partita-offload", "::mlir::ModuleOp"> {
  let summary = "move state and saved values to host memory";
  let description = [{
    What: gives buckets, frozen weights and saved values a place in the host
    arena, and closes the gaps that they leave on the device. `dist.offload`
    names their kinds; with "auto", each class moves as few as let it fit its
    `dist.device_budgets`.
    Launches and collectives find such operands in a staging area, which
    is a cache that evicts what was used least recently. An upload starts as soon
    as its bytes are free, and a download after the last write.

    Needs: a scheduled module, after partita-prune-waits.

    Holds afterwards: the same launches and collectives run in the same order on
    the same values. No copy outlasts its fragment, and the host then has the
    current value of all that is read again.

    Example:

    ```mlir
    module attributes {dist.grid = #dist.grid<data = 1>, dist.offload = ["frozen"]} {
      nn.variable @w frozen : tensor<64xf32> = dense<1.0> : tensor<64xf32>
      spmd.class @c0 ranks [0] {arena_bytes = 512 : i64, persistent_bytes = 256 : i64}
      func.func @eval_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<eval>} {
        %w = spmd.buffer variable "w" at 0 of tensor<64xf32> {layout = #dist.layout<[[]]>} : memref<64xf32>
        %y = spmd.buffer temporary "y" at 256 : memref<64xf32>
        spmd.launch "nn.relu" on compute(%w) -> (%y) : (memref<64xf32>) -> (memref<64xf32>)
        return
      }
    }
    ```
    becomes a function in which `w` lies `at host 0` and `y` at 0. The launch
    waits for `spmd.copy upload %w at 256`.

    Refuses: a module with servers.
  }];
  let dependentDialects = ["::partita::spmd::SPMDDialect"];
}

#endif // PARTITA_PASSES_OFFLOAD_PASSES_TD
