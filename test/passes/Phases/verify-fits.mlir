// RUN: echo "{groups: [{nodes: 2, kind: t4, memory: 1 KB}], links: {between: ethernet-1}}" > %t.yaml
// RUN: partita-opt %s -split-input-file -partita-verify-fits
// RUN: not partita-opt %s -split-input-file -partita-configure=machine=%t.yaml -partita-verify-fits 2>&1 | FileCheck %s

// CHECK: error: --machine: the plan has 4 ranks, expected at most the 2 devices
module attributes {dist.grid = #dist.grid<data = 4>} {}

// -----

// CHECK-NOT: class c0
// CHECK: error: --machine: class c1 needs 1.02 KB, expected at most the 1 KB of 't4'
module attributes {dist.grid = #dist.grid<data = 2>} {
  spmd.class @c0 ranks [0] {arena_bytes = 960 : i64, persistent_bytes = 0 : i64}
  spmd.class @c1 ranks [1] {arena_bytes = 1024 : i64, persistent_bytes = 0 : i64}
}
