// RUN: partita-opt %s -split-input-file -verify-diagnostics

func.func @states(%e: tensor<4x50x9xf32>, %skips: tensor<4x7xi64>) {
  // expected-error @below {{needs [samples, frames, states] and [samples, states]}}
  %alpha = nn.ctc_alpha %e, %skips : tensor<4x50x9xf32>, tensor<4x7xi64>
  return
}

// -----

func.func @more_rows_than_columns(%cost: tensor<4x5x3xf32>) {
  // expected-error @below {{no more rows than columns}}
  %columns = nn.linear_assignment %cost : tensor<4x5x3xf32> -> tensor<4x5xi64>
  return
}
