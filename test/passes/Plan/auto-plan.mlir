// RUN: partita-opt %s -partita-train-pipeline -mlir-print-debuginfo -o %t
// RUN: partita-opt %t -partita-auto-plan=ranks=2 | FileCheck %s
// CHECK: dist.grid = #dist.grid<data = 2>
// CHECK: nn.matmul {{.*}} {dist.split = #dist.split<n = [data]>}

// A candidate that fails a pass or a verifier is not dropped.
// RUN: rm -rf %t.bugs && mkdir %t.bugs
// RUN: env TMPDIR=%t.bugs not partita-opt %t "-partita-auto-plan=ranks=2 partition-pipeline=partita-verify-partition" 2>&1 | FileCheck %s --check-prefix=BUG
// RUN: env TMPDIR=%t.bugs not partita-opt %t "-partita-auto-plan=ranks=2 schedule-pipeline=cse" 2>&1 | FileCheck %s --check-prefix=BUG
// BUG: error: compiler bug: the candidate '{{.*}}' on data = 2 cannot be compiled:
// BUG: note: the same options with --search off --plan {{.*}}.bugs/partita-bug-{{.*}}.json reproduce it
// BUG-NOT: "layers"
// RUN: cat %t.bugs/*.json | FileCheck %s --check-prefix=FILE
// FILE: "layers"
// FILE: "fc"
// RUN: env TMPDIR=%t.bugs/none not partita-opt %t "-partita-auto-plan=ranks=2 schedule-pipeline=cse" 2>&1 | FileCheck %s --check-prefix=UNWRITTEN
// UNWRITTEN: note: the plan that reproduces it cannot be written: {{.*}}; set TMPDIR

// Two micro-batch sizes ask for two batch shards.
// RUN: partita-opt %t "-partita-plan-pipeline=ranks=6 micro-batch=1,1" | FileCheck %s --check-prefix=MICRO
// MICRO: dist.grid = #dist.grid<{{.*}}[[AXIS:p.]] = 2
// MICRO: nn.matmul {{.*}} #dist.split<m = {{.}}[[AXIS]]]

// A wrong rule is no bug of the compiler.
// RUN: not partita-opt %t "-partita-plan-pipeline=ranks=2 search=on split=fc=h:data" 2>&1 | FileCheck %s --check-prefix=RULE
// RULE: error: loc("fc"): --split 'fc=h:data': nothing to split as 'h'

// RUN: not partita-opt %s -partita-auto-plan=ranks=2 2>&1 | FileCheck %s --check-prefix=EARLY
// EARLY: error: there is no @step to plan

nn.variable @w parameter : tensor<4096x4096xf32> = dense<0.0> : tensor<4096x4096xf32>
func.func @forward(%x: tensor<4x4096xf32> {nn.name = "x", nn.batch_dim = 0 : i64})
    -> (tensor<4x4096xf32> {nn.name = "y"}) {
  %w = nn.read @w : tensor<4096x4096xf32>
  %y = nn.matmul %x, %w : tensor<4x4096xf32>, tensor<4096x4096xf32> loc("fc")
  return %y : tensor<4x4096xf32>
}
