// RUN: partita-opt %s --split-input-file --verify-diagnostics

// Each dialect checks the attributes that it declares, wherever they stand.

// expected-error @+1 {{attribute "partita.batch" must be an integer, found "64"}}
module attributes {partita.batch = "64"} {
  nn.variable @w parameter : tensor<f32> = dense<0.0> : tensor<f32>
}

// -----

// expected-error @+1 {{attribute "partita.loss_scale" must be a symbol, found 1.024000e+03 : f64}}
module attributes {partita.loss_scale = 1024.0} {
  nn.variable @w parameter : tensor<f32> = dense<0.0> : tensor<f32>
}

// -----

// expected-error @+1 {{attribute "nn.name" must be a string, found 3 : i64}}
func.func @forward(%x: tensor<f32> {nn.name = 3}) -> tensor<f32> {
  %y = nn.neg %x : tensor<f32>
  return %y : tensor<f32>
}

// -----

// expected-error @+1 {{attribute "dist.on_partials" must be a unit, found 4 : i64}}
module attributes {dist.grid = #dist.grid<data = 2>, dist.on_partials = 4} {
}

// -----

// expected-error @+1 {{attribute "spmd.class" must be a symbol, found "c0"}}
func.func @step_c0() attributes {spmd.class = "c0", spmd.phase = #spmd.phase<step>} {
  return
}
