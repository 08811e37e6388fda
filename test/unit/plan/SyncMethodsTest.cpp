//===- SyncMethodsTest.cpp - The registry of sync methods -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What holds for every method, and the work of each.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "passes/Plan/Request/SyncText.h"

#include "gtest/gtest.h"

namespace partita::dist {
namespace {

TEST(SyncMethods, EveryMethodIsFoundListedAndLowered) {
  for (const SyncDefinition *method : syncDefinitions()) {
    EXPECT_EQ(&definitionOf(method->method), method);
    EXPECT_TRUE(llvm::StringRef(plan::syncHelp()).contains(method->name()));
    EXPECT_FALSE(method->placements(false).usesServers());
    // The scheduler gathers values from, and adds gradients to, the shards of
    // whoever has the state.
    for (bool hasServers : {false, true}) {
      Placements placed = method->placements(hasServers);
      for (Holders holders : {placed.value, placed.gradient})
        EXPECT_TRUE(holders == Holders::replicated || holders == placed.state);
      EXPECT_NE(placed.value, Holders::servers);
    }
  }
}

TEST(SyncMethods, Work) {
  using spmd::Collective;
  using List = decltype(SyncWork::collectives);
  const double factors[] = {10, 20};
  SyncSizes sizes{800, 4, factors};

  SyncWork work = *definitionOf(SyncMethod::all_reduce).work(sizes);
  EXPECT_EQ(work.collectives, (List{{Collective::all_reduce, 800}}));
  EXPECT_EQ(work.updateShare, 1);

  work = *definitionOf(SyncMethod::parameter_server).work(sizes);
  EXPECT_EQ(work.collectives, (List{{Collective::reduce_scatter, 800},
                                    {Collective::all_gather, 800}}));
  EXPECT_EQ(work.updateShare, 0.25);

  work = *definitionOf(SyncMethod::factor_broadcast).work(sizes);
  EXPECT_EQ(work.collectives,
            (List{{Collective::all_gather, 40}, {Collective::all_gather, 80}}));
  EXPECT_EQ(work.extraMatmuls, 3);
  EXPECT_FALSE(definitionOf(SyncMethod::factor_broadcast).work({800, 4}));
}

TEST(SyncMethods, ZeroMovesWhatItsPaperSays) {
  const int64_t microSteps = 5;
  const size_t expected[] = {2, microSteps + 1, 3 * microSteps};
  for (int stage = 1; stage <= 3; ++stage) {
    SyncMethod method = methodOfZeroStage(stage);
    EXPECT_EQ(zeroStageOf(method), stage);
    SyncWork work = *definitionOf(method).work({800, 4, {}, microSteps});
    EXPECT_EQ(work.collectives.size(), expected[stage - 1]);
    EXPECT_EQ(work.updateShare, 0.25);
  }
}

} // namespace
} // namespace partita::dist
