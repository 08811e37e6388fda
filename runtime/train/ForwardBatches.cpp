//===- ForwardBatches.cpp - A pass over data without training -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/ForwardBatches.h"

#include <algorithm>
#include <numeric>
#include <utility>

using namespace partita;

std::int64_t partita::batchesPerMeeting(const Program &program) {
  constexpr std::int64_t kBatchesPerStage = 8;
  return std::max<std::int64_t>(1, kBatchesPerStage *
                                       std::int64_t(program.placement.size()));
}

Dims partita::rowsWithSamples(const RankContext &run, const DataSet &data) {
  if (const OwnData *own = run.job.ownersOf(data))
    return own->own().rows;
  Dims rows(run.program.inputBatch());
  std::iota(rows.begin(), rows.end(), 0);
  return rows;
}

void partita::forEachBatch(RankContext &run, const DataSet &data,
                           const char *phase, void (RankProgram::*work)(),
                           std::int64_t perMeeting,
                           const std::function<void(std::int64_t)> &visit,
                           const std::function<void()> &meet,
                           std::int64_t mostBatches) {
  const Program &program = run.program;
  Rank &rank = run.rank;
  std::int64_t samples = data.samples, batch = program.inputBatch();
  const OwnData *own = run.job.ownersOf(data);
  std::int64_t batches =
      std::min(own ? own->batchesOfPass(&OwnData::Owner::rows)
                   : (samples + batch - 1) / batch,
               mostBatches);
  const Dims rows = rowsWithSamples(run, data);
  auto perBatch = std::int64_t(rows.size());
  // The last batch is filled up with samples from the beginning.
  auto idOf = [=](std::int64_t index, std::int64_t place) {
    return (index * perBatch + indexAmong(rows, place)) % samples;
  };
  std::unique_ptr<Loader> loader = run.steps->makeLoader(data, batches, idOf);
  std::string broken;
  for (std::int64_t index = 0; index < batches && !run.signal; ++index) {
    if (loader)
      run.steps->takeInputs(*loader);
    // Random numbers depend on the place in the data only: each global batch
    // is a step of its own, of a number that training does not use.
    std::int64_t sample = index * batch;
    std::int64_t period =
        program.globalBatch % batch == 0 ? program.globalBatch : batch;
    std::int64_t step = std::exchange(rank.stepIndex, -1 - sample / period);
    rank.firstSample = sample % period;
    run.steps->issue(phase, index + 1, work);
    rank.stepIndex = step;
    rank.firstSample = 0;
    run.steps->finishStreams();
    if (auto note = run.assumptions.read();
        note != Violation::kNoNote && broken.empty())
      broken = run.assumptions.describe(
          Violation::decode(note), data,
          [&](std::int64_t place) {
            return idOf(index, place - sample % period);
          },
          "in eval mode");
    std::int64_t left = std::max<std::int64_t>(samples - index * perBatch, 0);
    visit(left < perBatch ? rows[left] : batch);
    if ((index + 1) % perMeeting != 0 && index + 1 < batches)
      continue;
    if (!program.assumptions.empty())
      run.waitFor(Activity::ranks,
                  [&] { broken = agreeOnText(run.world, broken); });
    if (!broken.empty()) {
      run.assumptions.reset();
      throw BrokenAssumption(broken);
    }
    if (meet)
      meet();
    run.agree();
  }
}

std::vector<float> partita::countedValuesOf(const RankContext &run,
                                            const Tensor &tensor,
                                            std::int64_t counting) {
  if (!ownsTile(run.program, tensor, run.world.rank))
    return {};
  std::vector<float> values = run.valuesOf(tensor);
  Tile tile = tileOf(run.program, tensor, run.world.rank);
  tile.size[0] =
      std::clamp<std::int64_t>(counting - tile.start[0], 0, tile.size[0]);
  values.resize(tile.elements());
  return values;
}
