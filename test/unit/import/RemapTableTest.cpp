//===- RemapTableTest.cpp - The reach of a sparse matrix ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/RemapTable.h"

#include "gtest/gtest.h"
#include <random>

using namespace mlir;

namespace partita::nn {
namespace {

/// Expects that each shard's sources hold all rows that its entries read, and
/// returns how many rows they hold together.
int64_t rowsHeld(int outputs, int inputs, ArrayRef<RemapEntry> entries,
                 bool transposed, int shards) {
  MLIRContext context;
  context.loadDialect<NNDialect>();
  OpBuilder builder(&context);
  Location loc = builder.getUnknownLoc();
  int rows = transposed ? inputs : outputs;
  int columns = transposed ? outputs : inputs;
  Block block;
  Value x = block.addArgument(
      RankedTensorType::get({columns}, builder.getF32Type()), loc);
  builder.setInsertionPointToEnd(&block);
  auto remap = RemapTable(outputs, inputs, entries)
                   .apply(builder, loc, x, 0, x, x, transposed)
                   .getDefiningOp<RemapOp>();
  int64_t held = 0;
  for (int shard = 0; shard < shards; ++shard) {
    dist::Range part{rows * shard / shards, rows * (shard + 1) / shards};
    std::vector<bool> isHeld(columns);
    for (auto reach : remap.getReach().getAsRange<ReachAttr>()) {
      dist::Range range = bandedMap(0, rows, reach).rangeOf(part, columns);
      held += range.size();
      for (int64_t i = range.begin; i < range.end; ++i)
        isHeld.at(i) = true;
    }
    for (RemapEntry entry : entries) {
      if (transposed)
        std::swap(entry.output, entry.input);
      EXPECT_TRUE(entry.output < part.begin || entry.output >= part.end ||
                  isHeld[entry.input]);
    }
  }
  return held;
}

TEST(RemapTable, SourcesHoldEveryEntry) {
  std::mt19937 random(1);
  auto upTo = [&](int most) { return 1 + int(random() % most); };
  for (int trial = 0; trial < 200; ++trial) {
    int outputs = upTo(400), inputs = upTo(400), spread = upTo(12);
    std::vector<RemapEntry> entries = {{0, 0}};
    for (int row = 0; row < outputs; ++row)
      for (int count = upTo(4); count > 1; --count)
        entries.push_back(
            {row, (row * inputs / outputs + upTo(spread)) % inputs});
    for (bool transposed : {false, true})
      rowsHeld(outputs, inputs, entries, transposed, upTo(9));
  }
}

TEST(RemapTable, ARollHoldsEachRowOnce) {
  std::vector<RemapEntry> entries;
  for (int row = 0; row < 1000; ++row)
    entries.push_back({row, (row + 997) % 1000});
  for (bool transposed : {false, true})
    EXPECT_EQ(rowsHeld(1000, 1000, entries, transposed, 7), 1000);
}

} // namespace
} // namespace partita::nn
