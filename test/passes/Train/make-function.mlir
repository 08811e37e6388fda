// RUN: partita-opt %s -split-input-file -verify-diagnostics -partita-make-function=data=first | FileCheck %s --check-prefixes=CHECK,TRAINS
// RUN: partita-opt %s -split-input-file -verify-diagnostics -partita-make-function='data=first evaluates' | FileCheck %s --check-prefixes=CHECK,EVALUATES

// TRAINS: module attributes {partita.function = {data = "first", weights = "replicated"}}
// EVALUATES: module attributes {partita.function = {data = "first", evaluates, weights = "replicated"}}
// CHECK-NEXT: func.func @step(
// CHECK-NOT: func.func
func.func @forward(%x: tensor<3xf32>) -> tensor<3xf32> {
  %y = nn.relu %x : tensor<3xf32>
  return %y : tensor<3xf32>
}

// -----

// Only training writes a variable.
// CHECK-LABEL: nn.variable @seen
// TRAINS: nn.assign @seen
// EVALUATES-NOT: nn.assign
nn.variable @seen state : tensor<3xf32> = dense<0.0> : tensor<3xf32>
func.func @forward(%x: tensor<3xf32>) -> tensor<3xf32> {
  nn.assign @seen, %x : tensor<3xf32>
  return %x : tensor<3xf32>
}

// -----

// expected-error @below {{has no function @forward; import a model first}}
module {}
