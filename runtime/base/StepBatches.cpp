//===- StepBatches.cpp - The batches that a step loads --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "base/StepBatches.h"

#include <algorithm>
#include <set>

using namespace partita;

std::int64_t partita::batchesPerStep(const Program &program, int rank) {
  if (!program.accumulation || rank >= program.workers())
    return 1;
  return program.accumulation->trips[program.classOfRank[rank]] + 1;
}

std::string partita::findFaultOfBatches(const Program &program) {
  const std::optional<Accumulation> &plan = program.accumulation;
  if (plan && (plan->trips.size() != program.arenaBytes.size() ||
               plan->lastSplits.size() != program.inputs.size()))
    return "accumulation needs trips for each class and a split for each input";
  return "";
}

Tensor partita::lastInput(const Program &program, std::size_t input) {
  Tensor tensor = program.inputs[input].tensor;
  if (program.accumulation) {
    tensor.dims[0] = program.accumulation->lastBatch;
    tensor.splits.resize(tensor.dims.size());
    tensor.splits[0] = program.accumulation->lastSplits[input];
  }
  return tensor;
}

StepBatches::StepBatches(const Program &program, int rank) {
  if (!program.accumulation || rank >= program.workers())
    return;
  const Accumulation &plan = *program.accumulation;
  trips = plan.trips[program.classOfRank[rank]];
  firstOfLast = program.globalBatch - plan.lastBatch;
  // Where trips differ, all inputs that training reads are sharded alike.
  auto input =
      std::find_if(program.inputs.begin(), program.inputs.end(),
                   [](const Input &each) { return !each.onlyPredicts; });
  if (input == program.inputs.end())
    return;
  std::int64_t own = tileOf(program, input->tensor, rank).start[0];
  std::set<std::int64_t> seen;
  for (int other = 0; other < program.workers(); ++other) {
    Tile shard = tileOf(program, input->tensor, other);
    if (shard.size[0] == 0 || !seen.insert(shard.start[0]).second)
      continue;
    Samples &samples = byTrips[plan.trips[program.classOfRank[other]]];
    samples.all += shard.size[0];
    if (shard.start[0] < own)
      samples.beforeThisRank += shard.size[0];
  }
}

std::int64_t StepBatches::firstSample(std::int64_t batch) const {
  if (batch == trips)
    return firstOfLast;
  std::int64_t first = 0;
  for (const auto &[theirs, samples] : byTrips) {
    first += std::min(theirs, batch) * samples.all;
    if (theirs <= batch)
      first -= samples.beforeThisRank;
  }
  return first;
}

static Dims samplesOf(const Program &program, const std::vector<int> &ranks,
                      bool isStep) {
  // An input that is not sharded says nothing about whose samples are whose.
  std::optional<std::set<std::int64_t>> fewest;
  for (std::size_t i = 0; i < program.inputs.size(); ++i) {
    const Tensor &tensor = program.inputs[i].tensor;
    if (program.inputs[i].onlyPredicts || tensor.dims.empty())
      continue;
    std::set<std::int64_t> places;
    for (int rank : ranks) {
      StepBatches batches(program, rank);
      for (std::int64_t batch = 0; hasTile(program, tensor, rank) &&
                                   batch < (isStep ? batches.count() : 1);
           ++batch) {
        Tile tile = tileOf(program,
                           isStep && batch + 1 == batches.count()
                               ? lastInput(program, i)
                               : tensor,
                           rank);
        for (std::int64_t row = 0; row < tile.size[0]; ++row)
          places.insert((isStep ? batches.firstSample(batch) : 0) +
                        tile.start[0] + row);
      }
    }
    if (!places.empty() && (!fewest || places.size() < fewest->size()))
      fewest = std::move(places);
  }
  return fewest ? Dims(fewest->begin(), fewest->end()) : Dims();
}

Dims partita::rowsOfBatch(const Program &program,
                          const std::vector<int> &ranks) {
  return samplesOf(program, ranks, /*isStep=*/false);
}

Dims partita::placesInStep(const Program &program,
                           const std::vector<int> &ranks) {
  return samplesOf(program, ranks, /*isStep=*/true);
}
