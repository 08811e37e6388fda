//===- Passes.td - Passes that fuse operations ------------*- tablegen -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
// Fewer launches and less memory traffic for the same values.
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_FUSE_PASSES_TD
#define PARTITA_PASSES_FUSE_PASSES_TD

include "mlir/Pass/PassBase.td"

def LowerNormalize : Pass<"partita-lower-normalize", "::mlir::ModuleOp"> {
  let summary = "turn normalisations into point-wise operations";
  let description = [{
    What: an nn.normalize becomes a few operations on channel vectors and one
    multiply-add over the tensor, and an nn.normalize_grad two of them, so that
    fusion joins them with the activation or the sum around them and memory is
    read once.

    Needs: nn operations on tensors.

    Holds afterwards: no nn.normalize and no nn.normalize_grad.

    Example:

    ```mlir
    func.func @predict(%x: tensor<2x3x4xf32>, %v: tensor<3xf32>) -> tensor<2x3x4xf32> {
      %y = nn.normalize %x, %v, %v, %v, %v {axis = 1 : i64, eps = 1.000000e-05 : f64}
          : tensor<2x3x4xf32>, tensor<3xf32>
      return %y : tensor<2x3x4xf32>
    }
    ```
    becomes x * a + b with a = gamma / sqrt(variance + eps) and
    b = beta - mean * a, both reshaped to [3, 1].

    Refuses: nothing.
  }];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

def FuseEpilogues : Pass<"partita-fuse-epilogues", "::mlir::ModuleOp"> {
  let summary = "let products of matrices add the bias and take the relu";
  let description = [{
    What: an nn.matmul takes in the sum with one number per column that alone
    uses its result, and a relu that alone uses this sum. Libraries do both
    while the product is still in registers.

    Needs: nn operations on tensors.

    Holds afterwards: the same values.

    Example:

    ```mlir
    func.func @predict(%x: tensor<4x6xf32>, %w: tensor<8x6xf32>, %b: tensor<8xf32>) -> tensor<4x8xf32> {
      %p = nn.matmul %x, %w {transpose_b} : tensor<4x6xf32>, tensor<8x6xf32>
      %s = nn.add %p, %b : tensor<4x8xf32>, tensor<8xf32>
      %y = nn.relu %s : tensor<4x8xf32>
      return %y : tensor<4x8xf32>
    }
    ```
    becomes
    ```mlir
      %y = nn.matmul %x, %w bias %b {relu, transpose_b} : tensor<4x6xf32>, tensor<8x6xf32>, tensor<8xf32>
    ```

    Refuses: nothing. Left as they are: products whose sums are split over
    ranks, which get the bias when they are whole; products and sums that others
    read, too; splat constants.
  }];
  let statistics = [
    Statistic<"numFused", "fused", "products that took in what follows">
  ];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

def FusePointwise : Pass<"partita-fuse-pointwise", "::mlir::ModuleOp"> {
  let summary = "join point-wise operations into nn.fused loops";
  let description = [{
    What: every point-wise operation becomes an nn.fused, and a producer is
    joined with its consumer when both iterate over the same shape (or the
    producer only repeats its operand) and nothing between them needs the
    producer's result. Splat constants become part of the body.

    Needs: nn operations on tensors.

    Holds afterwards: no point-wise operation outside nn.fused.

    Example:

    ```mlir
    func.func @predict(%x: tensor<4xf32>, %b: tensor<4xf32>) -> tensor<4xf32> {
      %s = nn.add %x, %b : tensor<4xf32>, tensor<4xf32>
      %y = nn.relu %s : tensor<4xf32>
      return %y : tensor<4xf32>
    }
    ```
    becomes
    ```mlir
      %y = nn.fused(%x, %b : tensor<4xf32>, tensor<4xf32>) -> tensor<4xf32> {
      ^bb0(%0: f32, %1: f32):
        %2 = arith.addf %0, %1 : f32
        %3 = arith.constant 0.0 : f32
        %4 = arith.maximumf %2, %3 : f32
        nn.yield %4 : f32
      }
    ```

    Refuses: functions that are not one block of operations on tensors of
    known shape.
  }];
  let statistics = [
    Statistic<"numFused", "fused", "operations joined with another">
  ];
  let dependentDialects = ["::partita::nn::NNDialect"];
}

#endif // PARTITA_PASSES_FUSE_PASSES_TD
