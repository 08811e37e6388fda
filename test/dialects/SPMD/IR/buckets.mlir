// A bucket says by an attribute which one it is.
// RUN: partita-opt %s -split-input-file -verify-diagnostics | FileCheck %s

// CHECK-LABEL: func @named
// CHECK-NEXT: {bucket = #spmd.bucket<number = 12, holds = state, state = "exp_avg">}
// CHECK-NEXT: {bucket = #spmd.bucket<number = 7, holds = parameters, only = "w">}
func.func @named() {
  %0 = spmd.buffer bucket "a" at 0 {bucket = #spmd.bucket<number = 12, holds = state, state = "exp_avg">} : memref<4xf32>
  %1 = spmd.buffer bucket "b" at 0 {bucket = #spmd.bucket<number = 7, holds = parameters, only = "w">} : memref<4xf32>
  return
}

// -----

func.func @bucket_c1_negative() {
  // expected-error @+1 {{a bucket's number is not negative, found -1}}
  %0 = spmd.buffer bucket "b" at 0 {bucket = #spmd.bucket<number = -1, holds = gaps>} : memref<4xf32>
  return
}

// -----

func.func @bucket_c2_state_without_name() {
  // expected-error @+1 {{a bucket has 'state' exactly if it holds state}}
  %0 = spmd.buffer bucket "b" at 0 {bucket = #spmd.bucket<number = 0, holds = state>} : memref<4xf32>
  return
}

// -----

func.func @buffer_c7_temporary() {
  // expected-error @+1 {{has 'bucket', but is no bucket}}
  %0 = spmd.buffer temporary "t" at 0 {bucket = #spmd.bucket<number = 0, holds = gaps>} : memref<4xf32>
  return
}
