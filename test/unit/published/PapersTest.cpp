//===- PapersTest.cpp - Deviations, and the check values of formulas ----===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Published/Papers.h"
#include "passes/Analysis/Cost/ParameterServer.h"
#include "tools/lib/Published/Poseidon.h"
#include "gtest/gtest.h"
#include <set>

using namespace partita::published;

namespace {

const Cell *find(const std::vector<Comparison> &comparisons,
                 const std::vector<std::string> &keys) {
  for (const Comparison &comparison : comparisons)
    for (const Cell &cell : comparison.cells)
      if (cell.keys == keys)
        return &cell;
  ADD_FAILURE() << "no cell " << keys.front();
  static const Cell none;
  return &none;
}

TEST(Papers, DeviationsAndBounds) {
  Cell cell;
  cell.simulated = 1.1;
  cell.published = 1;
  EXPECT_NEAR(cell.deviation(), 0.1, 1e-12);
  EXPECT_TRUE(cell.isMet());
  cell.simulated = 0.84;
  EXPECT_FALSE(cell.isMet());
  cell.role = Role::upperBound;
  EXPECT_TRUE(cell.isMet());
  cell.simulated = 1;
  EXPECT_FALSE(cell.isMet());
  cell.role = Role::input;
  cell.simulated = 7;
  EXPECT_TRUE(cell.isMet());
}

TEST(Papers, TablesSayWhatIsAnInputAndWhyACellDeviates) {
  Comparison comparison;
  comparison.title = "seconds";
  comparison.columns = {"nodes"};
  comparison.digits = 1;
  comparison.cells = {{{"1"}, 2, 2, Role::input, "a page", "unused"},
                      {{"2"}, 3, 4, Role::result, "a page", "no switches"},
                      {{"4"}, 9, 8, Role::upperBound, "", "no switches"},
                      {{"8"}, 4, 4, Role::result, "", "unused"}};
  comparison.inputs = {"the first node"};
  Table table = tableOf(comparison);
  EXPECT_EQ(table.head, (std::vector<std::string>{"nodes", "simulated",
                                                  "published", "deviation"}));
  ASSERT_EQ(table.rows.size(), 4u);
  EXPECT_EQ(table.rows[0][3], "input");
  EXPECT_EQ(table.rows[1][3], "-25.0 %");
  EXPECT_EQ(table.rows[2][2], "< 8.0");
  EXPECT_EQ(table.rows[2][3], "not met");
  EXPECT_EQ(table.rows[3][3], "+0.0 %");
  EXPECT_EQ(
      table.notes,
      (std::vector<std::string>{
          "deviations of 2 results: mean 12.5 %, largest 25.0 %",
          "input: the first node", "published: a page", "limit: no switches"}));
}

TEST(Papers, EveryDeviationIsSmallOrExplained) {
  for (const Paper &paper : papers()) {
    EXPECT_EQ(findPaper(paper.name), &paper);
    std::set<std::string> titles;
    for (const Table &table : paper.tables()) {
      EXPECT_TRUE(titles.insert(table.title).second) << table.title;
      for (const std::vector<std::string> &row : table.rows)
        EXPECT_EQ(row.size(), table.head.size()) << table.title;
    }
    for (const Comparison &comparison : paper.comparisons()) {
      EXPECT_TRUE(titles.insert(comparison.title).second);
      EXPECT_FALSE(comparison.inputs.empty()) << comparison.title;
      for (const Cell &cell : comparison.cells) {
        EXPECT_EQ(cell.keys.size(), comparison.columns.size());
        EXPECT_TRUE(cell.isMet() || !cell.limit.empty())
            << paper.name << " " << cell.keys.front() << ": " << cell.simulated
            << " for " << cell.published;
        EXPECT_FALSE(cell.provenance.empty()) << cell.keys.front();
      }
    }
  }
  EXPECT_EQ(findPaper("moon"), nullptr);
}

// What is known to deviate, and nothing else.
TEST(Papers, FewDeviationsNeedAnExplanation) {
  std::vector<std::string> unmet;
  for (const Paper &paper : papers())
    for (const Comparison &comparison : paper.comparisons())
      for (const Cell &cell : comparison.cells)
        if (!cell.isMet())
          unmet.push_back(std::string(paper.name) + " " + cell.keys.front());
  EXPECT_EQ(unmet, (std::vector<std::string>{"poseidon VGG19-22K",
                                             "integrated-parallelism all",
                                             "byteps ResNet-50"}));
}

TEST(Papers, PoseidonsSteps) {
  std::vector<Comparison> comparisons = poseidonComparisons();
  ASSERT_EQ(comparisons.size(), 2u);
  EXPECT_EQ(comparisons[0].cells.size(), 18u);
  double sum = 0;
  for (const Cell &cell : comparisons[0].cells)
    if (cell.role == Role::result)
      sum += std::abs(cell.deviation());
  EXPECT_LT(sum / 15, 0.05);
  // Who is faster than whom, on all numbers of nodes.
  for (const char *nodes : {"2", "4", "8", "16", "32"}) {
    double poseidon = find(comparisons, {"Poseidon", nodes})->simulated;
    double wfbp = find(comparisons, {"WFBP", nodes})->simulated;
    double ps = find(comparisons, {"PS", nodes})->simulated;
    EXPECT_LT(poseidon, wfbp) << nodes;
    EXPECT_LT(wfbp, ps) << nodes;
  }
  EXPECT_NEAR(
      find(comparisons, {"VGG19-22K", "Poseidon", "16", "10"})->deviation(), 0,
      0.05);
  EXPECT_NEAR(
      find(comparisons, {"Inception-V3", "Poseidon", "32", "40"})->deviation(),
      0, 0.05);
}

TEST(Papers, HorovodsOrder) {
  std::vector<Comparison> comparisons = horovodComparisons();
  for (const char *gpus : {"16", "128", "512"}) {
    double vgg = find(comparisons, {"VGG-16", gpus, "RDMA"})->simulated;
    EXPECT_GT(find(comparisons, {"Inception V3", gpus, "RDMA"})->simulated,
              vgg + 10);
    EXPECT_GT(find(comparisons, {"ResNet-101", gpus, "RDMA"})->simulated,
              vgg + 10);
  }
  EXPECT_GT(find(comparisons, {"VGG-16", "16", "RDMA"})->simulated,
            find(comparisons, {"VGG-16", "128", "RDMA"})->simulated);
  EXPECT_GT(find(comparisons, {"VGG-16", "128", "RDMA"})->simulated,
            find(comparisons, {"VGG-16", "512", "RDMA"})->simulated);
}

TEST(Papers, BytePSGainsMoreWhereMoreIsSent) {
  std::vector<Comparison> comparisons = bytePSComparisons();
  double vgg = find(comparisons, {"VGG-16"})->simulated;
  double resNet = find(comparisons, {"ResNet-50"})->simulated;
  EXPECT_GT(vgg, resNet + 0.3);
  EXPECT_GT(resNet, 1.05);
}

TEST(Poseidon, MostNodesForFactors) {
  EXPECT_EQ(mostNodesForFactors({25088, 4096, 32}), 220);
  EXPECT_EQ(mostNodesForFactors({4096, 4096, 32}), 128);
  EXPECT_EQ(mostNodesForFactors({4096, 4096, 128}), 32);
  EXPECT_EQ(mostNodesForFactors({4096, 4096, 256}), 16);
  EXPECT_EQ(mostNodesForFactors({4096, 1000, 32}), 50);
  EXPECT_EQ(mostNodesForFactors({4096, 21841, 32}), 215);
  EXPECT_EQ(mostNodesForFactors({1024, 1000, 128}), 7);
  EXPECT_EQ(mostNodesForFactors({512, 2048, 32}), 25);
  // It is where the table's preference changes.
  for (double nodes : {7, 8})
    EXPECT_EQ(partita::cost::prefersFactors({1024, 1000, 128, nodes, nodes}),
              nodes <= 7);
}

TEST(Poseidon, TrafficOfWholeNetworks) {
  struct Row {
    int64_t classes;
    double samples, nodes, servers, hybrid;
  };
  const Row rows[] = {{1000, 32, 8, 2.01, 0.36},   {1000, 32, 16, 2.16, 0.46},
                      {1000, 32, 32, 2.23, 0.65},  {21841, 32, 8, 3.21, 0.39},
                      {21841, 32, 16, 3.44, 0.54}, {21841, 32, 32, 3.55, 0.81},
                      {1000, 128, 8, 2.01, 0.58},  {1000, 128, 16, 2.16, 0.94},
                      {1000, 128, 32, 2.23, 1.56}};
  for (const Row &row : rows) {
    Traffic moved = trafficOf(vgg(19, row.classes), row.samples, row.nodes);
    EXPECT_NEAR(moved.servers / 1e9, row.servers, 0.006) << row.nodes;
    EXPECT_NEAR(moved.hybrid / 1e9, row.hybrid, 0.006) << row.nodes;
  }
}

} // namespace
