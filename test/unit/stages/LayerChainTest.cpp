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

TEST(LayerChain, MeasuresAStep) {
  MLIRContext context(MLIRContext::Threading::DISABLED);
  context.loadDialect<func::FuncDialect, nn::NNDialect>();
  OwningOpRef<ModuleOp> module = parseSourceString<ModuleOp>(kStep, &context);
  ASSERT_TRUE(module);
  auto step = module->lookupSymbol<func::FuncOp>("step");
  LayerChain chain(step);
  ASSERT_EQ(chain.layers.size(), 3u);
  EXPECT_EQ(chain.namesOf({0, 1, 2}),
            (std::vector<std::string>{"down", "head"}));
  for (auto [layer, crossing, saved] :
       {std::tuple(0, 0, 64), {1, 64, 0}, {2, 16, 16 + 64}}) {
    EXPECT_EQ(chain.layers[layer].forwardBytes, 4 * crossing) << layer;
    EXPECT_EQ(chain.layers[layer].backwardBytes, 4 * crossing) << layer;
    EXPECT_EQ(chain.layers[layer].savedBytes, 4 * saved) << layer;
  }
  ASSERT_EQ(chain.weights.size(), 2u);
  EXPECT_EQ(chain.weights[0].layers, (std::vector<int>{0, 2}));
  EXPECT_EQ(chain.weights[0].gradientBytes, 4 * 16 * 64);
  EXPECT_EQ(chain.weights[1].valueBytes, 4 * 16 * 64);
  EXPECT_EQ(chain.weights[1].gradientBytes, 0);

  cost::DeviceGroup core =
      cost::nominalMachine(1, cost::DeviceType::cpu).groups[0];
  std::vector<LayerSeconds> few = chain.secondsOn(core, 1),
                            many = chain.secondsOn(core, 4096);
  EXPECT_EQ(many[1].weightGradient, 0);
  EXPECT_GT(many[2].weightGradient, 10 * few[2].weightGradient);
  EXPECT_GT(many[1].inputGradient, 10 * few[1].inputGradient);

  // Too few layers for the stages give way to single operations, and too many
  // lose their widest cuts.
  EXPECT_EQ(LayerChain(step, 4).layers.size(), 5u);
  EXPECT_EQ(LayerChain(step, 2, 2).layers[1].name, "head");
}

} // namespace
