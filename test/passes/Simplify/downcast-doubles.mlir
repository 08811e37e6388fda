// RUN: partita-opt %s --partita-downcast-doubles | FileCheck %s

// CHECK: tensor<4xf32> = #nn.file<"m.onnx", 0, 32, element = f64>
// CHECK-NOT: f64
nn.variable @w parameter : tensor<4xf64> = #nn.file<"m.onnx", 0, 32>
func.func @forward(%x: tensor<4xf64>) -> tensor<4xf64> {
  %w = nn.read @w : tensor<4xf64>
  %y = nn.mul %x, %w : tensor<4xf64>, tensor<4xf64>
  return %y : tensor<4xf64>
}
