//===- StepsTest.cpp - Steps that can be followed by hand ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Published/Steps.h"
#include "passes/Analysis/Cost/Machine.h"
#include "tools/lib/Published/GridSteps.h"
#include "tools/lib/Published/Nccl.h"
#include "gtest/gtest.h"

using namespace partita::published;
using namespace partita::cost;

namespace {

// Operations 1, 2 and 3: forward 6, backward 1 + 4 + 6 of 17 seconds.
Network threeLayers() {
  Network network;
  network.name = "three";
  for (int i = 1; i <= 3; ++i) {
    NetworkLayer layer;
    layer.name = "layer" + std::to_string(i);
    layer.operations = i;
    layer.weight = 100 * i;
    network.layers.push_back(layer);
  }
  return network;
}

TEST(Steps, SecondsFollowOperations) {
  std::vector<LayerSeconds> seconds = layerSeconds(threeLayers(), 17);
  ASSERT_EQ(seconds.size(), 3u);
  EXPECT_DOUBLE_EQ(seconds[0].forward, 1);
  EXPECT_DOUBLE_EQ(seconds[0].backward, 1);
  EXPECT_DOUBLE_EQ(seconds[2].forward, 3);
  EXPECT_DOUBLE_EQ(seconds[2].backward, 6);
}

TEST(Steps, ExchangesOverlapWithWhatIsLeftOfTheBackwardPass) {
  Network network = threeLayers();
  StepShape shape{&network, 17, 2, {}, true, 0};
  EXPECT_DOUBLE_EQ(simulatedSeconds(shape), 17);
  // Layer 3 is through after 12 seconds. Its exchange takes until 22, that of
  // layer 1 is made at 17 and waits for it.
  shape.exchanges = {{2, 10, 8, "a"}, {0, 1, 8, "b"}};
  EXPECT_DOUBLE_EQ(simulatedSeconds(shape), 23);
  shape.afterSeconds = 2;
  EXPECT_DOUBLE_EQ(simulatedSeconds(shape), 25);
  // After the backward pass nothing hides them.
  shape.isOverlapped = false;
  EXPECT_DOUBLE_EQ(simulatedSeconds(shape), 17 + 11 + 2);
  // What ends before the backward pass is free.
  shape = {&network, 17, 2, {{2, 5, 8, "a"}}, true, 0};
  EXPECT_DOUBLE_EQ(simulatedSeconds(shape), 17);
}

TEST(Steps, AThreadFusesWhatIsReadyWhenItWakes) {
  // Gradients are made at 12 (1200 bytes), 16 (800) and 17 (400).
  auto seconds = [](double bytes) { return bytes / 1000; };
  // It wakes at 12.5, sends for 1.2 s and sleeps for 2.5: at 16.2 it finds the
  // second, at 19.5 the third.
  std::vector<Exchange> found =
      fusedExchanges(threeLayers(), 17, 2.5, 1e9, seconds);
  ASSERT_EQ(found.size(), 3u);
  EXPECT_EQ(found[0].layer, 2u);
  EXPECT_DOUBLE_EQ(found[0].bytes, 1200);
  EXPECT_DOUBLE_EQ(found[0].seconds, 1.2);
  EXPECT_EQ(found[1].layer, 1u);
  EXPECT_EQ(found[2].layer, 0u);
  // Slower calls leave more for the next.
  found = fusedExchanges(threeLayers(), 17, 2.5, 1e9,
                         [](double bytes) { return bytes / 100; });
  ASSERT_EQ(found.size(), 2u);
  EXPECT_EQ(found[1].layer, 0u);
  EXPECT_DOUBLE_EQ(found[1].bytes, 1200);
  // A buffer that is too small for both.
  found = fusedExchanges(threeLayers(), 17, 2.5, 1000,
                         [](double bytes) { return bytes / 100; });
  ASSERT_EQ(found.size(), 3u);
  EXPECT_DOUBLE_EQ(found[0].bytes, 1200);
  EXPECT_DOUBLE_EQ(found[1].bytes, 800);
}

// 2 nodes of 2: three quarters of the bytes twice, 6 steps, 4 of them between
// nodes.
TEST(Nccl, RingByHand) {
  EXPECT_DOUBLE_EQ(allReduceSeconds({2, 2, 1e9, 5.7}, 4e9),
                   6 + 1e-6 * (8.4 + 4 * 14 + 2 * 5.7));
  EXPECT_DOUBLE_EQ(allReduceSeconds({1, 4, 1e9, 3.4}, 4e9),
                   6 + 1e-6 * (8.4 + 6 * 3.4));
  EXPECT_EQ(allReduceSeconds({1, 1, 1e9, 3.4}, 4e9), 0);
}

GridShape shapeOf(GridUse convolutions, GridUse others, Grid grid) {
  GridShape shape;
  shape.layers = alexNet();
  shape.convolutions = convolutions;
  shape.others = others;
  shape.grid = grid;
  shape.batch = 2048;
  shape.word = {2e-6, 4 / 6e9};
  shape.operationsPerSecond = 1e12;
  return shape;
}

// AlexNet without groups has 1.13 billion multiplications.
TEST(GridSteps, Operations) {
  double sum = 0;
  for (const GridLayer &layer : alexNet())
    sum += operationsOf(layer);
  EXPECT_NEAR(sum / 2e9, 1.135, 0.001);
}

// Where nothing overlaps, a step is its computation and the closed form's
// communication.
TEST(GridSteps, ExposedCommunicationIsTheClosedForm) {
  std::vector<GridLayer> layers = alexNet();
  double operations = 0;
  for (const GridLayer &layer : layers)
    operations += 3 * operationsOf(layer);
  operations -= operationsOf(layers.front());
  for (GridUse convolutions : {GridUse::batch, GridUse::model, GridUse::domain})
    for (GridUse others : {GridUse::batch, GridUse::model})
      for (Grid grid : {Grid{1, 64}, Grid{4, 16}, Grid{64, 1}, Grid{1, 1}}) {
        GridShape shape = shapeOf(convolutions, others, grid);
        double compute = operations * 2048 / double(grid.ranks()) / 1e12;
        double communication = networkSeconds(layers, convolutions, others,
                                              grid, 2048, shape.word);
        EXPECT_NEAR(simulatedSeconds(shape) / (compute + communication), 1,
                    1e-9)
            << grid.pr << " x " << grid.pc;
        // Hidden sums never make it longer, and needed calls stay.
        double exposed = simulatedSeconds(shape);
        shape.isOverlapped = true;
        EXPECT_LE(simulatedSeconds(shape), exposed * (1 + 1e-9));
        EXPECT_GE(simulatedSeconds(shape), compute * (1 - 1e-9));
      }
}

TEST(GridSteps, WithoutComputationTheBestGridIsThatOfTheFormulas) {
  for (int64_t ranks : {8, 64, 512}) {
    GridShape shape = shapeOf(GridUse::batch, GridUse::model, {});
    shape.operationsPerSecond = 1e30;
    Grid found = bestSimulatedGrid(shape, ranks);
    Grid expected = bestGrid(alexNet(), GridUse::batch, GridUse::model, ranks,
                             2048, shape.word);
    EXPECT_EQ(found.pr, expected.pr) << ranks;
    EXPECT_EQ(found.pc, expected.pc) << ranks;
  }
}

} // namespace
