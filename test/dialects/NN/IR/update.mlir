// The general update is checked against the definition of its optimizer.
// RUN: partita-opt %s -split-input-file -verify-diagnostics | FileCheck %s

nn.variable @w parameter : tensor<2xf32> = dense<1.0> : tensor<2xf32>
nn.variable @m optimizer : tensor<2xf32> = dense<0.0> : tensor<2xf32>
func.func @step(%g: tensor<2xf32>) {
  // CHECK: nn.update "sgd" {momentum = 5.000000e-01 : f64} @w [@m], %arg0 : tensor<2xf32>
  nn.update "sgd" {momentum = 0.5} @w [@m], %g : tensor<2xf32>
  return
}

// -----

nn.variable @w parameter : tensor<2xf32> = dense<1.0> : tensor<2xf32>
nn.variable @m optimizer : tensor<2xf32> = dense<0.0> : tensor<2xf32>
func.func @step(%g: tensor<2xf32>) {
  // expected-error @+1 {{has the unknown optimizer 'lion'; use sgd, adam}}
  nn.update "lion" {} @w [], %g : tensor<2xf32>
  return
}

// -----

nn.variable @w parameter : tensor<2xf32> = dense<1.0> : tensor<2xf32>
nn.variable @m optimizer : tensor<2xf32> = dense<0.0> : tensor<2xf32>
func.func @step(%g: tensor<2xf32>) {
  // expected-error @+1 {{has the hyperparameter "beta1", which sgd does not take}}
  nn.update "sgd" {beta1 = 0.5} @w [], %g : tensor<2xf32>
  return
}

// -----

nn.variable @w parameter : tensor<2xf32> = dense<1.0> : tensor<2xf32>
nn.variable @m optimizer : tensor<2xf32> = dense<0.0> : tensor<2xf32>
func.func @step(%g: tensor<2xf32>) {
  // expected-error @+1 {{momentum: found 'nan', expected a number}}
  nn.update "sgd" {momentum = "high"} @w [@m], %g : tensor<2xf32>
  return
}

// -----

nn.variable @w parameter : tensor<2xf32> = dense<1.0> : tensor<2xf32>
nn.variable @m optimizer : tensor<2xf32> = dense<0.0> : tensor<2xf32>
func.func @step(%g: tensor<2xf32>) {
  // expected-error @+1 {{needs the state variables [exp_avg, exp_avg_sq] with these hyperparameters, found 1}}
  nn.update "adamw" {} @w [@m], %g : tensor<2xf32>
  return
}
