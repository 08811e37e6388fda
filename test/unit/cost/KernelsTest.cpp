//===- KernelsTest.cpp - Every operation has a cost -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNDialect.h"
#include "dialects/NN/Optimizers/Optimizer.h"
#include "passes/Analysis/Cost/LaunchShape.h"
#include "gtest/gtest.h"

namespace partita::cost {

static LaunchShape priced(llvm::StringRef kernel,
                          llvm::ArrayRef<TensorShape> inputs,
                          llvm::ArrayRef<TensorShape> outputs) {
  return launchShape(kernel, inputs, outputs, mlir::DictionaryAttr());
}

TEST(KernelCosts, EveryOperationAndUpdateHasOne) {
  mlir::MLIRContext context;
  context.loadDialect<nn::NNDialect>();
  std::vector<std::string> names;
  for (mlir::RegisteredOperationName op : context.getRegisteredOperations())
    if (op.getDialectNamespace() == "nn")
      names.push_back(op.getStringRef().str());
  ASSERT_GT(names.size(), 80u);
  for (const nn::Optimizer &optimizer : nn::optimizers())
    names.push_back(optimizer.kernel());
  for (const std::string &name : names) {
    ASSERT_TRUE(hasCost(name)) << name;
    // A calibration file may give a kernel any operands, or none.
    LaunchShape shape = priced(name, {}, {});
    EXPECT_TRUE(std::isfinite(shape.operations)) << name;
    EXPECT_EQ(featuresOf(shape).work.at(0), 1) << name;
  }
}

TEST(KernelCosts, ThereIsNoDefault) {
  EXPECT_FALSE(hasCost("nn.unknown"));
  EXPECT_DEATH(priced("nn.unknown", {}, {}), "'nn.unknown' has no cost");
}

TEST(KernelCosts, ThePassesOfAConvolutionAreEqual) {
  TensorShape x{{2, 3, 8, 8}}, w{{5, 3, 3, 3}}, y{{2, 5, 6, 6}};
  for (const LaunchShape &pass :
       {priced("nn.conv", {x, w}, y), priced("nn.conv_input_grad", {y, w}, x),
        priced("nn.conv_filter_grad", {x, y}, w)}) {
    EXPECT_EQ(pass.operations, 2 * 360 * 27);
    EXPECT_EQ(pass.bytes, 4 * (384 + 135 + 360));
  }
}

TEST(KernelCosts, AccumulationReadsItsResult) {
  TensorShape x{{100}};
  EXPECT_EQ(priced("nn.accumulate", x, x).bytes, 1200);
}

} // namespace partita::cost
