// RUN: partita-opt %s -split-input-file -verify-diagnostics -partita-append-loss=loss=causal_lm | FileCheck %s

// The logits reach the loss as they are.
// CHECK: partita.token_input = "text"
// CHECK-LABEL: func.func @step
// CHECK-NEXT: nn.cross_entropy %arg2, %arg3 {axis = 2 : i64, reweighted}
func.func @forward(%t: tensor<2x3xi32> {nn.name = "text"}, %m: tensor<2x3xi1> {nn.name = "pad_mask"}, %x: tensor<2x3x5xf32>) -> tensor<2x3x5xf32> {
  return %x : tensor<2x3x5xf32>
}

// -----

// expected-error @+1 {{needs one input of integer tokens, found 0}}
func.func @forward(%x: tensor<2x3x5xf32>) -> tensor<2x3x5xf32> {
  return %x : tensor<2x3x5xf32>
}

// -----

// expected-error @+1 {{and logits [batch, sequence, vocabulary]; found input 'input_ids'}}
func.func @forward(%t: tensor<2x3xi64> {nn.name = "input_ids"}, %x: tensor<2x5xf32>) -> tensor<2x5xf32> {
  return %x : tensor<2x5xf32>
}

// -----

// expected-error @+1 {{needs an 'attention_mask' shaped as the tokens}}
func.func @forward(%t: tensor<2x3xi64> {nn.name = "input_ids"}, %m: tensor<2x3x3xi1> {nn.name = "attention_mask"}, %x: tensor<2x3x5xf32>) -> tensor<2x3x5xf32> {
  return %x : tensor<2x3x5xf32>
}

// -----

// expected-error @+1 {{causal_lm is for decoder-only models}}
func.func @forward(%t: tensor<2x3xi64> {nn.name = "decoder_input_ids"}, %x: tensor<2x3x5xf32>) -> tensor<2x3x5xf32> {
  return %x : tensor<2x3x5xf32>
}
