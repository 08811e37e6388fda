//===- MicroBatches.cpp - Sizes and trip counts of micro-batches ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Partition/MicroBatches.h"
#include "dialects/Dist/IR/DistDialect.h"
#include "llvm/ADT/MapVector.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include <numeric>

using namespace mlir;
using namespace partita;

MicroBatches MicroBatches::independent(ArrayRef<int64_t> shares,
                                       ArrayRef<int64_t> most) {
  MicroBatches batches;
  for (auto [share, limit] : llvm::zip_equal(shares, most)) {
    int64_t size = std::min(share, limit),
            trips = size ? (share - 1) / size : 0;
    batches.sizes.push_back(size);
    batches.trips.push_back(trips);
    batches.last.push_back(share - trips * size);
  }
  return batches;
}

MicroBatches MicroBatches::inLockstep(int64_t batch, ArrayRef<int64_t> sizes) {
  int64_t samples = std::accumulate(sizes.begin(), sizes.end(), int64_t(0));
  int64_t trips = (batch - 1) / samples, rest = batch - trips * samples;
  MicroBatches batches;
  batches.sizes.assign(sizes.begin(), sizes.end());
  batches.trips.assign(sizes.size(), trips);
  int64_t left = rest;
  for (int64_t size : sizes)
    left -= batches.last.emplace_back(size * rest / samples);
  // The first shards take what rounding leaves, as in a balanced split.
  for (auto [size, last] : llvm::zip(sizes, batches.last))
    if (last < size && left-- > 0)
      ++last;
  return batches;
}

std::vector<std::string> partita::describeAccumulation(ModuleOp module) {
  auto steps = dist::MicroStepsAttr::of(module);
  if (!steps)
    return {};
  llvm::MapVector<std::tuple<int64_t, int64_t, int64_t>, int64_t> shards;
  for (int64_t i = 0; i < steps.getSizes().size(); ++i)
    ++shards[{steps.getTrips()[i], steps.getSizes()[i], steps.getLast()[i]}];
  int64_t ranksPerShard =
      dist::gridOf(module).getNumRanks() / steps.getSizes().size();
  SmallVector<std::string> groups;
  // Narrower pipeline ranks divide the same micro-batches among fewer ranks.
  if (dist::gridOf(module).isRagged()) {
    shards = {};
    int64_t size = steps.getSamples(/*ofStep=*/false);
    shards[{steps.getTrips()[0], size, steps.getSamples(/*ofStep=*/true)}] = 1;
    ranksPerShard = dist::gridOf(module).getNumRanks();
  }
  for (auto [batches, count] : shards) {
    auto [trips, size, last] = batches;
    int64_t ranks = count * ranksPerShard;
    groups.push_back(llvm::formatv(
        "{0} x {1}{2} samples on {3} rank{4}", trips + (last == size), size,
        last && last != size ? " + " + std::to_string(last) : "", ranks,
        ranks == 1 ? "" : "s"));
  }
  std::vector<std::string> lines = {
      "gradients accumulate over micro-batches: " + llvm::join(groups, ", ")};
  if (steps.getBatchNorm())
    lines.emplace_back("batch norm statistics are per micro-batch, so results "
                       "differ from those of the whole batch");
  return lines;
}
