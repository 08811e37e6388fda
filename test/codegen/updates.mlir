// The optimizers' formulas as generated kernels.
// RUN: partita-translate --print-source %s > %t.cpp
// RUN: FileCheck %s < %t.cpp
// RUN: %check-cpp %t.cpp

module attributes {dist.grid = #dist.grid<data = 1>, partita.batch = 1 : i64} {
  spmd.class @c0 ranks [0] {arena_bytes = 65536 : i64}

  // CHECK: /// the update of sgd
  // CHECK-NEXT: void sgdUpdate(Stream &stream, std::int64_t n, float lr, float *w,
  // CHECK: reduction(min: bad)
  // CHECK: const float wNew = w0 - lr * g0;
  // CHECK-NEXT: const bool fits = areFinite(wNew) | (wNew == w0);
  // CHECK-NEXT: const bool isGood = fits & areFinite(g0);
  // CHECK-NEXT: const bool isBad = !isGood;
  // CHECK-NEXT: w[i] = blend(isGood, wNew, w0);
  // CHECK-NEXT: bad = firstBadLine(bad, i, isBad);
  // CHECK: noteBadLine(guard, w, bad);

  // CHECK: /// the update of sgd
  // CHECK-NEXT: void sgdUpdate_2(
  // CHECK: const float decayed = g0 + 0.0005f * w0;
  // CHECK-NEXT: const float moved = 0.9f * m0 + decayed;
  // CHECK-NEXT: wNew = w0 - lr * (decayed + 0.9f * moved);
  // CHECK: m[i] = blend(isGood, moved, m0);

  // CHECK: /// the update of adamw
  // CHECK-NEXT: void adamUpdate(Stream &stream, std::int64_t n, float stepSize,
  // CHECK-NEXT: float rootCorrection, float lr, float *w, const float *g,
  // CHECK-NEXT: float *m, float *v, UpdateGuard guard) {
  // CHECK: const float first = 0.9f * m0 + 0.1f * g0;
  // CHECK-NEXT: const float second = 0.999f * v0 + 0.001f * g0 * g0;
  // CHECK-NEXT: const float root = std::sqrt(second) * rootCorrection + 1e-08f;
  // CHECK-NEXT: wNew = (1.0f - lr * 0.01f) * w0 - stepSize * first / root;
  // CHECK: isGood = fits & areFinite(g0, first, second);
  // CHECK: m[i] = blend(isGood, first, m0);
  // CHECK-NEXT: v[i] = blend(isGood, second, v0);

  // CHECK: /// the update of adam{{$}}
  // CHECK-NEXT: void adamUpdate_2(
  // CHECK: const float decayed = g0 + 0.01f * w0;

  // The corrections are computed once for all buckets.
  // CHECK: void step() override {
  // CHECK: // ---- update ---
  // CHECK: sgdUpdate(compute, 100, rank.lr, w, g, UpdateGuard(rank));
  // CHECK: const auto stepSize =
  // CHECK-NEXT: static_cast<float>(rank.lr / (1.0 - std::pow(0.9, rank.updateIndex)));
  // CHECK-NEXT: const auto rootCorrection =
  // CHECK-NEXT: static_cast<float>(1.0 / std::sqrt(1.0 - std::pow(0.999, rank.updateIndex)));
  // CHECK-NEXT: adamUpdate(compute, 100, stepSize, rootCorrection, rank.lr, w, g, m, v,
  // CHECK-NEXT: UpdateGuard(rank));
  // CHECK-NOT: std::pow
  // CHECK: adamUpdate_2(compute, 100, stepSize, rootCorrection, w, g, m, v,
  // CHECK-NEXT: UpdateGuard(rank));
  func.func @step_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %w = spmd.buffer bucket "w" at 0 : memref<100xf32>
    %g = spmd.buffer bucket "g" at 512 : memref<100xf32>
    %m = spmd.buffer bucket "m" at 1024 : memref<100xf32>
    %v = spmd.buffer bucket "v" at 1536 : memref<100xf32>
    %loss = spmd.buffer result "loss" at 2048 of tensor<f32> {layout = #dist.layout<[]>} : memref<f32>
    spmd.launch "nn.reduce" on compute(%w) -> (%loss) {axes = array<i64: 0>, kind = #nn<kind sum>} : (memref<100xf32>) -> (memref<f32>)
    spmd.launch "nn.sgd" on compute(%w, %g) -> (%w) {} attributes {section = #spmd.section<update>} : (memref<100xf32>, memref<100xf32>) -> (memref<100xf32>)
    spmd.launch "nn.sgd" on compute(%w, %g, %m) -> (%w, %m) {momentum = 9.0e-01 : f64, weight_decay = 5.0e-04 : f64, nesterov} attributes {section = #spmd.section<update>} : (memref<100xf32>, memref<100xf32>, memref<100xf32>) -> (memref<100xf32>, memref<100xf32>)
    spmd.launch "nn.adam" on compute(%w, %g, %m, %v) -> (%w, %m, %v) {weight_decay = 1.0e-02 : f64, decoupled} attributes {section = #spmd.section<update>} : (memref<100xf32>, memref<100xf32>, memref<100xf32>, memref<100xf32>) -> (memref<100xf32>, memref<100xf32>, memref<100xf32>)
    spmd.launch "nn.adam" on compute(%w, %g, %m, %v) -> (%w, %m, %v) {weight_decay = 1.0e-02 : f64} attributes {section = #spmd.section<update>} : (memref<100xf32>, memref<100xf32>, memref<100xf32>, memref<100xf32>) -> (memref<100xf32>, memref<100xf32>, memref<100xf32>)
    return
  }
}
