// Point-wise loops and updates that stand for those of models, one launch for
// each kind. PrintLoops.cpp makes them larger, and the compiler prints them as
// it prints those of training programs. Those with a `tier` are measured later.

!flat = memref<4xf32>
!image = memref<2x3x5x1xf32>
!channel = memref<3x1x1xf32>
!matrix = memref<2x3xf32>
!column = memref<3xf32>
!row = memref<2x1xf32>

module attributes {dist.grid = #dist.grid<data = 1>, partita.batch = 1 : i64} {
  spmd.class @c0 ranks [0] {arena_bytes = 65536 : i64}

  func.func @step_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %flat0 = spmd.buffer temporary "flat0" at 0 : !flat
    %flat1 = spmd.buffer temporary "flat1" at 256 : !flat
    %flat2 = spmd.buffer temporary "flat2" at 512 : !flat
    %flat3 = spmd.buffer temporary "flat3" at 768 : !flat
    %y0 = spmd.buffer temporary "y0" at 1024 : !flat
    %y1 = spmd.buffer temporary "y1" at 1280 : !flat
    %y2 = spmd.buffer temporary "y2" at 1536 : !flat
    %image0 = spmd.buffer temporary "image0" at 1792 : !image
    %image1 = spmd.buffer temporary "image1" at 2048 : !image
    %imageY0 = spmd.buffer temporary "imageY0" at 2304 : !image
    %imageY1 = spmd.buffer temporary "imageY1" at 2560 : !image
    %channel0 = spmd.buffer temporary "channel0" at 2816 : !channel
    %channel1 = spmd.buffer temporary "channel1" at 3072 : !channel
    %channel2 = spmd.buffer temporary "channel2" at 3328 : !channel
    %channel3 = spmd.buffer temporary "channel3" at 3584 : !channel
    %matrix0 = spmd.buffer temporary "matrix0" at 3840 : !matrix
    %matrixY0 = spmd.buffer temporary "matrixY0" at 4096 : !matrix
    %column0 = spmd.buffer temporary "column0" at 4352 : !column
    %column1 = spmd.buffer temporary "column1" at 4608 : !column
    %row0 = spmd.buffer temporary "row0" at 4864 : !row
    %row1 = spmd.buffer temporary "row1" at 5120 : !row

    // max(a, 0)
    spmd.launch "nn.fused" on compute(%flat0) -> (%y0)
        : (!flat) -> (!flat) {
    ^bb0(%a: f32):
      %zero = arith.constant 0.0 : f32
      %y = arith.maximumf %a, %zero : f32
      spmd.yield %y : f32
    }
    // a > 0 ? b : 0
    spmd.launch "nn.fused" on compute(%flat0, %flat1) -> (%y0)
        : (!flat, !flat) -> (!flat) {
    ^bb0(%a: f32, %b: f32):
      %zero = arith.constant 0.0 : f32
      %isOn = arith.cmpf ogt, %a, %zero : f32
      %y = arith.select %isOn, %b, %zero : f32
      spmd.yield %y : f32
    }
    // a + b
    spmd.launch "nn.fused" on compute(%flat0, %flat1) -> (%y0)
        : (!flat, !flat) -> (!flat) {
    ^bb0(%a: f32, %b: f32):
      %y = arith.addf %a, %b : f32
      spmd.yield %y : f32
    }
    // a + b + c
    spmd.launch "nn.fused" on compute(%flat0, %flat1, %flat2) -> (%y0)
        : (!flat, !flat, !flat) -> (!flat) {
    ^bb0(%a: f32, %b: f32, %c: f32):
      %sum = arith.addf %a, %b : f32
      %y = arith.addf %sum, %c : f32
      spmd.yield %y : f32
    }
    // a b + c d
    spmd.launch "nn.fused" on compute(%flat0, %flat1, %flat2, %flat3) -> (%y0)
        attributes {tier = 1}
        : (!flat, !flat, !flat, !flat) -> (!flat) {
    ^bb0(%a: f32, %b: f32, %c: f32, %d: f32):
      %ab = arith.mulf %a, %b : f32
      %cd = arith.mulf %c, %d : f32
      %y = arith.addf %ab, %cd : f32
      spmd.yield %y : f32
    }
    // A running mean.
    spmd.launch "nn.fused" on compute(%flat0, %flat1) -> (%y0)
        : (!flat, !flat) -> (!flat) {
    ^bb0(%a: f32, %b: f32):
      %new = arith.constant 0.1 : f32
      %old = arith.constant 0.9 : f32
      %x = arith.mulf %a, %new : f32
      %kept = arith.mulf %b, %old : f32
      %y = arith.addf %x, %kept : f32
      spmd.yield %y : f32
    }
    // Two results that share a b.
    spmd.launch "nn.fused" on compute(%flat0, %flat1, %flat2, %flat3)
        -> (%y0, %y1)
        attributes {tier = 1}
        : (!flat, !flat, !flat, !flat) -> (!flat, !flat) {
    ^bb0(%a: f32, %b: f32, %c: f32, %d: f32):
      %ab = arith.mulf %a, %b : f32
      %sum = arith.addf %ab, %c : f32
      %product = arith.mulf %ab, %d : f32
      spmd.yield %sum, %product : f32, f32
    }
    // Factor and shift of a batch normalisation, from its statistics.
    spmd.launch "nn.fused" on compute(%flat0, %flat1, %flat2, %flat3)
        -> (%y0, %y1, %y2)
        : (!flat, !flat, !flat, !flat) -> (!flat, !flat, !flat) {
    ^bb0(%a: f32, %b: f32, %c: f32, %d: f32):
      %eps = arith.constant 1.0e-05 : f32
      %one = arith.constant 1.0 : f32
      %safe = arith.addf %a, %eps : f32
      %root = math.sqrt %safe : f32
      %inverse = arith.divf %one, %root : f32
      %factor = arith.mulf %b, %inverse : f32
      %moved = arith.mulf %c, %factor : f32
      %shift = arith.subf %d, %moved : f32
      spmd.yield %shift, %factor, %inverse : f32, f32, f32
    }
    // a / (b + 3)
    spmd.launch "nn.fused" on compute(%flat0, %flat1) -> (%y0)
        attributes {tier = 1}
        : (!flat, !flat) -> (!flat) {
    ^bb0(%a: f32, %b: f32):
      %three = arith.constant 3.0 : f32
      %sum = arith.addf %b, %three : f32
      %y = arith.divf %a, %sum : f32
      spmd.yield %y : f32
    }
    // sigmoid(a)
    spmd.launch "nn.fused" on compute(%flat0) -> (%y0)
        : (!flat) -> (!flat) {
    ^bb0(%a: f32):
      %one = arith.constant 1.0 : f32
      %minus = arith.negf %a : f32
      %exp = math.exp %minus : f32
      %sum = arith.addf %one, %exp : f32
      %y = arith.divf %one, %sum : f32
      spmd.yield %y : f32
    }
    // gelu(a)
    spmd.launch "nn.fused" on compute(%flat0) -> (%y0)
        : (!flat) -> (!flat) {
    ^bb0(%a: f32):
      %half = arith.constant 0.5 : f32
      %one = arith.constant 1.0 : f32
      %scale = arith.constant 0.707106769 : f32
      %x = arith.mulf %a, %scale : f32
      %erf = math.erf %x : f32
      %sum = arith.addf %one, %erf : f32
      %part = arith.mulf %half, %a : f32
      %y = arith.mulf %part, %sum : f32
      spmd.yield %y : f32
    }
    // b times the derivative of gelu(a)
    spmd.launch "nn.fused" on compute(%flat0, %flat1) -> (%y0)
        attributes {tier = 1}
        : (!flat, !flat) -> (!flat) {
    ^bb0(%a: f32, %b: f32):
      %half = arith.constant 0.5 : f32
      %one = arith.constant 1.0 : f32
      %scale = arith.constant 0.707106769 : f32
      %density = arith.constant 0.398942292 : f32
      %minusHalf = arith.constant -0.5 : f32
      %x = arith.mulf %a, %scale : f32
      %erf = math.erf %x : f32
      %sum = arith.addf %one, %erf : f32
      %below = arith.mulf %half, %sum : f32
      %part = arith.mulf %minusHalf, %a : f32
      %square = arith.mulf %part, %a : f32
      %exp = math.exp %square : f32
      %scaled = arith.mulf %a, %density : f32
      %at = arith.mulf %scaled, %exp : f32
      %slope = arith.addf %below, %at : f32
      %y = arith.mulf %b, %slope : f32
      spmd.yield %y : f32
    }
    // tanh(a)
    spmd.launch "nn.fused" on compute(%flat0) -> (%y0) attributes {tier = 1}
        : (!flat) -> (!flat) {
    ^bb0(%a: f32):
      %y = math.tanh %a : f32
      spmd.yield %y : f32
    }
    // log(a + 2)
    spmd.launch "nn.fused" on compute(%flat0) -> (%y0) attributes {tier = 1}
        : (!flat) -> (!flat) {
    ^bb0(%a: f32):
      %two = arith.constant 2.0 : f32
      %sum = arith.addf %a, %two : f32
      %y = math.log %sum : f32
      spmd.yield %y : f32
    }
    // b exp(a)
    spmd.launch "nn.fused" on compute(%flat0, %flat1) -> (%y0)
        attributes {tier = 1}
        : (!flat, !flat) -> (!flat) {
    ^bb0(%a: f32, %b: f32):
      %exp = math.exp %a : f32
      %y = arith.mulf %b, %exp : f32
      spmd.yield %y : f32
    }

    // Stands for the updates of all optimizers.
    spmd.launch "nn.update" on compute(%flat0, %flat1) -> (%flat0)
        : (!flat, !flat) -> (!flat)

    // ---- A value for each channel of an image ----

    // A bias.
    spmd.launch "nn.fused" on compute(%image0, %channel0) -> (%imageY0)
        : (!image, !channel) -> (!image) {
    ^bb0(%a: f32, %b: f32):
      %y = arith.addf %a, %b : f32
      spmd.yield %y : f32
    }
    // a b + c
    spmd.launch "nn.fused" on compute(%image0, %channel0, %channel1)
        -> (%imageY0)
        : (!image, !channel, !channel) -> (!image) {
    ^bb0(%a: f32, %b: f32, %c: f32):
      %scaled = arith.mulf %a, %b : f32
      %y = arith.addf %scaled, %c : f32
      spmd.yield %y : f32
    }
    // max(a b + c, 0)
    spmd.launch "nn.fused" on compute(%image0, %channel0, %channel1)
        -> (%imageY0)
        : (!image, !channel, !channel) -> (!image) {
    ^bb0(%a: f32, %b: f32, %c: f32):
      %zero = arith.constant 0.0 : f32
      %scaled = arith.mulf %a, %b : f32
      %sum = arith.addf %scaled, %c : f32
      %y = arith.maximumf %sum, %zero : f32
      spmd.yield %y : f32
    }
    // The same between 0 and 6, beside what it is made from.
    spmd.launch "nn.fused" on compute(%image0, %channel0, %channel1)
        -> (%imageY0, %imageY1)
        : (!image, !channel, !channel) -> (!image, !image) {
    ^bb0(%a: f32, %b: f32, %c: f32):
      %zero = arith.constant 0.0 : f32
      %six = arith.constant 6.0 : f32
      %scaled = arith.mulf %a, %b : f32
      %sum = arith.addf %scaled, %c : f32
      %low = arith.maximumf %sum, %zero : f32
      %y = arith.minimumf %low, %six : f32
      spmd.yield %y, %sum : f32, f32
    }
    // The gradient of a batch normalisation.
    spmd.launch "nn.fused" on compute(%image0, %image1, %channel0, %channel1,
        %channel2, %channel3)
        -> (%imageY0)
        : (!image, !image, !channel, !channel, !channel, !channel) -> (!image) {
    ^bb0(%a: f32, %b: f32, %c: f32, %d: f32, %e: f32, %f: f32):
      %centred = arith.subf %b, %c : f32
      %off = arith.subf %a, %d : f32
      %scaled = arith.mulf %off, %e : f32
      %rest = arith.subf %centred, %scaled : f32
      %y = arith.mulf %rest, %f : f32
      spmd.yield %y : f32
    }

    // ---- A value for each column, or row, of a matrix ----

    // max(a + b, 0)
    spmd.launch "nn.fused" on compute(%matrix0, %column0) -> (%matrixY0)
        : (!matrix, !column) -> (!matrix) {
    ^bb0(%a: f32, %b: f32):
      %zero = arith.constant 0.0 : f32
      %sum = arith.addf %a, %b : f32
      %y = arith.maximumf %sum, %zero : f32
      spmd.yield %y : f32
    }
    // Layer normalisation: statistics of rows, factors of columns.
    spmd.launch "nn.fused" on compute(%matrix0, %row0, %row1, %column0,
        %column1)
        -> (%matrixY0)
        attributes {tier = 1}
        : (!matrix, !row, !row, !column, !column) -> (!matrix) {
    ^bb0(%a: f32, %b: f32, %c: f32, %d: f32, %e: f32):
      %centred = arith.subf %a, %b : f32
      %normal = arith.mulf %centred, %c : f32
      %scaled = arith.mulf %normal, %d : f32
      %y = arith.addf %scaled, %e : f32
      spmd.yield %y : f32
    }
    return
  }
}
