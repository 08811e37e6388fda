//===- NetworksTest.cpp - Layer tables against published totals ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Published/Networks.h"
#include "gtest/gtest.h"

using namespace partita::published;

namespace {

// As torchvision counts its models.
TEST(Networks, ParametersAreThePublishedOnes) {
  EXPECT_EQ(vgg(16, 1000).parameters(), 138357544);
  EXPECT_EQ(vgg(19, 1000).parameters(), 143667240);
  EXPECT_EQ(resNet(50).parameters(), 25557032);
  EXPECT_EQ(resNet(101).parameters(), 44549160);
  EXPECT_EQ(resNet(152).parameters(), 60192808);
  // Poseidon's page says 229 million, 27 million.
  EXPECT_EQ(vgg(19, 21841).parameters(), 143667240 + 20841 * 4097);
  EXPECT_NEAR(inceptionV3().parameters() / 1e6, 27.1, 0.05);
}

// torchvision's normalisation has a scale, too.
TEST(Networks, InceptionWithScales) {
  double scales = 0;
  for (const NetworkLayer &layer : inceptionV3().layers)
    if (!layer.isConnected())
      scales += layer.rest;
  EXPECT_EQ(inceptionV3().parameters() + scales, 27161264);
}

// Multiplications of one image, in billions.
TEST(Networks, OperationsAreThePublishedOnes) {
  EXPECT_NEAR(vgg(16, 1000).operations() / 2e9, 15.47, 0.005);
  EXPECT_NEAR(vgg(19, 1000).operations() / 2e9, 19.63, 0.005);
  EXPECT_NEAR(resNet(50).operations() / 2e9, 4.09, 0.005);
  EXPECT_NEAR(resNet(101).operations() / 2e9, 7.80, 0.005);
  EXPECT_NEAR(resNet(152).operations() / 2e9, 11.51, 0.005);
  EXPECT_NEAR(inceptionV3().operations() / 2e9, 5.71, 0.01);
}

TEST(Networks, ConnectedLayersOfVgg) {
  Network network = vgg(19, 21841);
  ASSERT_EQ(network.layers.size(), 19u);
  const NetworkLayer &fc6 = network.layers[16];
  EXPECT_EQ(fc6.rows, 4096);
  EXPECT_EQ(fc6.columns, 25088);
  EXPECT_EQ(fc6.weight, 4096 * 25088);
  EXPECT_EQ(network.largestTensor(), fc6.weight);
  EXPECT_EQ(network.layers[18].rows, 21841);
  EXPECT_FALSE(network.layers[15].isConnected());
}

} // namespace
