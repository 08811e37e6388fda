// A broken contract names the version for a report, unlike an error of the user.
// RUN: not partita compile %s --emit=source -o %t 2>&1 | FileCheck %s
// CHECK: error: {{.*}}contract of the schedule phase: the function belongs to no class
// CHECK-NEXT: note: this is partita
// RUN: not partita compile %models/mlp.onnx --batch 8 --class-axis 7 --emit=source -o %t 2>&1 | FileCheck %s --check-prefix=USER --implicit-check-not="this is"
// USER: error: {{.*}}class axis

module attributes {dist.grid = #dist.grid<data = 1>} {
  spmd.class @c0 ranks [0]
  spmd.schedule @c0 {
    spmd.call forward batch 0
    spmd.call backward batch 0
    spmd.call update
  }
  func.func @step_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    return
  }
  func.func @stray() {
    return
  }
}
