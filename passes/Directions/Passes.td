//===- Passes.td - The matrix work of optimizers -----------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_DIRECTIONS_PASSES_TD
#define PARTITA_PASSES_DIRECTIONS_PASSES_TD

include "mlir/Pass/PassBase.td"

def BuildDirections : Pass<"partita-build-directions", "::mlir::ModuleOp"> {
  let summary = "write the matrix work of Muon and Adafactor as nn operations";
  let description = [{
    What: gives each step with such updates a function of the phase `directions`.
    It loads the reduced gradients in the layout in which ranks update them, and
    stores a direction over each. Its operations have splits, so partitioning
    derives their collectives. Muon stacks matrices of one shape, and splits the
    stack for its Newton-Schulz steps.

    Needs: a planned module, after partita-cut-stages.

    Holds afterwards: the state of the directions is variables with
    `partita.direction_state`, which a skipped step leaves as they are.

    Example:

    ```mlir
    module attributes {dist.grid = #dist.grid<data = 2>} {
      nn.variable @v parameter : tensor<8x16xf32> = dense<1.0> : tensor<8x16xf32> {dist.layout = #dist.layout<[[data], []]>}
      nn.variable @w parameter : tensor<8x16xf32> = dense<1.0> : tensor<8x16xf32> {dist.layout = #dist.layout<[[data], []]>}
      func.func @step(%g: tensor<8x16xf32>) {
        nn.update "muon" {ns_steps = 1.0} @v [], %g : tensor<8x16xf32>
        nn.update "muon" {ns_steps = 1.0} @w [], %g : tensor<8x16xf32>
        return
      }
    }
    ```
    gets a function in which each rank orthogonalizes one of the two matrices.
  }];
  let dependentDialects = ["::partita::spmd::SPMDDialect"];
}

#endif // PARTITA_PASSES_DIRECTIONS_PASSES_TD
