//===- LayerChainTest.cpp - The figures of a small step -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Cost/LayerChain.h"
#include "dialects/NN/IR/NNOps.h"
#include "mlir/Parser/Parser.h"
#include "gtest/gtest.h"

using namespace mlir;
using namespace partita;
using namespace partita::stages;

namespace {

// 16 features become 64 and 16 again, and a last layer uses the first weight.
constexpr char kStep[] = R"mlir(
!x = tensor<8x16xf32>
!h = tensor<8x64xf32>
!u = tensor<16x64xf32>
!v = tensor<64x16xf32>
#b = #nn.pass<backward>
nn.variable @u parameter : !u = dense<1.0> : !u
nn.variable @v frozen : !v = dense<1.0> : !v
func.func @step(%x: !x {nn.batch_dim = 0 : i64}) -> tensor<f32> {
  %u = nn.read @u : !u
  %v = nn.read @v : !v
  %h = nn.matmul %x, %u : !x, !u loc("up")
  %a = nn.tanh %h : !h loc("act")
  %y = nn.matmul %a, %v : !h, !v loc("down")
  %z = nn.matmul %y, %u : !x, !u loc("head")
  %loss = nn.reduce sum %z {axes = array<i64: 0, 1>} : !h loc("loss")
  %dz = nn.neg %z {nn.pass = #b} : !h loc("loss")
  %dy = nn.matmul %dz, %u {nn.pass = #b, transpose_b} : !h, !u loc("head")
  %du2 = nn.matmul %y, %dz {nn.pass = #b, transpose_a} : !x, !h loc("head")
  %da = nn.matmul %dy, %v {nn.pass = #b, transpose_b} : !x, !v loc("down")
  %dh = nn.mul %da, %a {nn.pass = #b} : !h, !h loc("act")
  %du1 = nn.matmul %x, %dh {nn.pass = #b, transpose_a} : !x, !h loc("up")
  %du = nn.add %du2, %du1 {nn.pass = #b} : !u, !u loc("up")
  nn.sgd @u, %du {nn.pass = #nn.pass<update>} : !u
  return %loss : tensor<f32>
})mlir";

class LayerChainTest : public testing::Test {
protected:
  func::FuncOp stepOf(const std::string &text) {
    context.loadDialect<func::FuncDialect, nn::NNDialect>();
    module = parseSourceString<ModuleOp>(text, &context);
    return module->lookupSymbol<func::FuncOp>("step");
  }

  MLIRContext context{MLIRContext::Threading::DISABLED};
  OwningOpRef<ModuleOp> module;
};

TEST_F(LayerChainTest, CutsBetweenWeights) {
  func::FuncOp step = stepOf(kStep);
  LayerChain chain(step);
  ASSERT_EQ(chain.size(), 3);
  EXPECT_EQ(chain.namesOf({0, 1, 2}),
            (std::vector<std::string>{"down", "head"}));

  // Too few layers for the stages give way to single operations, and too many
  // lose their widest cuts.
  EXPECT_EQ(LayerChain(step, 4).size(), 5);
  LayerChain thinned(step, 2, 2);
  ASSERT_EQ(thinned.size(), 2);
  EXPECT_EQ(thinned.nameOf(1), "head");
}

TEST_F(LayerChainTest, KeepsBlockBoundaries) {
  // Here a block boundary is the widest cut.
  std::string text = kStep;
  for (auto [old, name] : {std::pair("@u", "@layers.0.up.weight"),
                           std::pair("@v", "@layers.1.down.weight")})
    for (size_t at; (at = text.find(old)) != std::string::npos;)
      text.replace(at, 2, name);
  LayerChain chain(stepOf(text), 2, 2);
  ASSERT_EQ(chain.size(), 3);
  EXPECT_EQ(chain.nameOf(1), "down");
}

} // namespace
