//===- Passes.td - What happens between phases -------------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PHASES_PASSES_TD
#define PARTITA_PASSES_PHASES_PASSES_TD

include "mlir/Pass/PassBase.td"

def Configure : Pass<"partita-configure", "::mlir::ModuleOp"> {
  let summary = "record the machine, the batch and the micro-batch";
  let description = [{
    What: sets the module attributes that later phases read: `dist.machine`,
    with the texts of its calibrations, from a machine file; `dist.micro_batch`;
    `partita.batch` from the inputs of `@forward`; and `partita.settings`, by
    which a resumed run tells how it differs from its checkpoint.

    Needs: nothing. An attribute whose option is not given stays as it is.

    Holds afterwards: the module can be stored, and compiled further without
    the machine file.

    Example (micro-batch=2):

    ```mlir
    func.func @forward(%x: tensor<8x6xf32> {nn.batch_dim = 0 : i64}) -> tensor<8x6xf32> {
      return %x : tensor<8x6xf32>
    }
    ```
    gets `dist.micro_batch = array<i64: 2>` and `partita.batch = 8`.

    Refuses: a file that does not describe exactly one machine; sizes below 1.
  }];
  let options = [
    Option<"machineFile", "machine", "std::string", "", "the machine file">,
    ListOption<"microBatch", "micro-batch", "int64_t",
               "samples per micro-step: one size, or one per batch shard">,
    Option<"downcast", "downcast", "bool", "false",
           "reduce buckets of gradients in bf16">,
    Option<"defaultRewrites", "default-rewrites", "bool", "false",
           "note in `partita.rewrites` that no rewrite is turned off">,
    ListOption<"settings", "settings", "std::string",
               "NAME=VALUE of each option that changes what is trained">
  ];
  let dependentDialects = ["::partita::dist::DistDialect"];
}

def VerifyFits : Pass<"partita-verify-fits", "::mlir::ModuleOp"> {
  let summary = "check ranks and arenas against the machine";
  let description = [{
    What: checks that the machine has a device for every rank, and memory for
    the arena of every scheduled class. Changes nothing.

    Needs: nothing. Without `dist.machine` everything fits.

    Holds afterwards: the program fits on its machine.

    Example, refused for a machine of two devices:

    ```mlir
    module attributes {dist.grid = #dist.grid<data = 4>} {}
    ```

    Refuses: what does not fit, and says what to try.
  }];
}

#endif // PARTITA_PASSES_PHASES_PASSES_TD
