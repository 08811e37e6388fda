//===- RecurrentKernels.cpp - Library kernels of recurrent layers ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Kernels/KernelCall.h"

using namespace mlir;

namespace partita::nn {

// In both passes the first input is w, [g h, h], and the second [b, t, ...].

static double timeSteps(const LaunchShape &shape) {
  return shape.operand(1).dim(1);
}

static double recurrentFlops(const LaunchShape &shape) {
  return 2 * shape.operand(1).dim(0) * timeSteps(shape) *
         shape.operand(0).elements();
}

/// Each step reads w again.
static double recurrentBytes(const LaunchShape &shape) {
  return operandBytes(shape) +
         std::max(timeSteps(shape) - 1, 0.0) * shape.operand(0).bytes();
}

static LaunchFeatures recurrentFeatures(const LaunchShape &shape) {
  const TensorShape &w = shape.operand(0);
  double batch = shape.operand(1).dim(0), steps = timeSteps(shape);
  return {
      {1, shape.operations, steps * w.bytes(), steps * batch * w.dim(0), steps},
      {log2Of(batch), 0.5 * log2Of(steps), log2Of(w.dim(0)), log2Of(w.dim(1))}};
}

static auto recurrent(StringRef pass, size_t inputs, size_t outputs) {
  return [=](CallBuilder &c) {
    std::optional<int> lengths = c.passNulls(inputs, outputs)[inputs - 1];
    if (c.shape(0).size() != 2 || c.shape(1).size() != 3)
      return c.fail("a recurrent layer needs a matrix and sequences");
    for (int i = 1; i < int(c.numInputs()); ++i)
      if (Type type = c.type(i).getElementType();
          lengths == i ? !type.isInteger(64) : !type.isF32())
        return c.fail("a recurrent layer needs states of f32 and lengths of "
                      "i64");
    Arg sizes = Arg::group(
        "RecurrentSizes{",
        {c.shape(1)[0], c.shape(1)[1], c.shape(0)[1], c.list("gates", "Gate"),
         c.flag("reverse").unless("false"), c.flag("relu").unless("false"),
         c.dtype(0).unless("DType::f32")});
    c.construct("Recurrent" + pass.str(), pass, {c.inTf32(sizes)});
  };
}

static KernelDefinition recurrentKernel(StringRef name, StringRef pass,
                                        size_t minInputs, size_t minOutputs,
                                        size_t outputs) {
  // Four inputs are optional in both passes.
  size_t inputs = minInputs + 4;
  return {name,
          {{Elements::factor, Elements::any},
           std::vector(outputs, Elements::f32),
           minInputs,
           inputs,
           /*inPlace=*/false,
           minOutputs},
          {recurrentFlops, recurrentFeatures, recurrentBytes},
          recurrent(pass, inputs, outputs),
          {"gates", "reverse"}};
}

std::vector<KernelDefinition> recurrentKernels() {
  return {recurrentKernel("nn.recurrent", "", /*minInputs=*/2,
                          /*minOutputs=*/4, /*outputs=*/5),
          recurrentKernel("nn.recurrent_grad", "Grad", /*minInputs=*/3,
                          /*minOutputs=*/2, /*outputs=*/4)};
}

} // namespace partita::nn
