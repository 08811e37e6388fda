//===- ForwardBatches.cpp - A pass over data without training -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/loop/ForwardBatches.h"

#include "base/PackedWeights.h"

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
  Dims rows(run.job.entries[data.entry].inputBatch());
  std::iota(rows.begin(), rows.end(), 0);
  return rows;
}

/// Returns the batches of data of one shape. The last is filled up with samples
/// from the beginning, unless an evaluation has an entry of its size.
static BatchSequence inOneShape(const RankContext &run, const DataSet &data) {
  const std::int64_t samples = data.samples,
                     batch = run.job.entries[data.entry].inputBatch();
  const OwnData *own = run.job.ownersOf(data);
  const Dims rows = rowsWithSamples(run, data);
  const auto perBatch = std::int64_t(rows.size());
  // The reference of DPO is measured by one entry.
  const bool isExact = &data == &run.job.evaluation && !own && !data.reference;
  auto groupAt = [=, &data](std::int64_t index) {
    const auto left = std::max<std::int64_t>(samples - index * perBatch, 0);
    return BatchGroup{isExact ? data.sizes.shapeFor(left).entry : data.entry, 1,
                      "", left < perBatch ? rows[left] : batch};
  };
  auto idOf = [=](std::int64_t index, const BatchGroup &, std::int64_t,
                  std::int64_t place) {
    return (index * perBatch + indexAmong(rows, place)) % samples;
  };
  return {own ? own->batchesOfPass(&OwnData::Owner::rows)
              : (samples + batch - 1) / batch,
          groupAt, idOf};
}

/// Returns the batches of data whose order chooses their entries. An entry
/// takes one of them in as many pieces as it must.
static BatchSequence inOwnShapes(const Entries &entries, BatchOrder &order) {
  auto groupAt = [&](std::int64_t index) {
    BatchShape shape = order.shapeAt(/*epoch=*/0, index * order.stride);
    const std::int64_t batch = entries[shape.entry].inputBatch();
    return BatchGroup{shape.entry, (shape.rows + batch - 1) / batch,
                      std::move(shape.error), shape.rows, shape.cause};
  };
  auto idOf = [&](std::int64_t index, const BatchGroup &group,
                  std::int64_t batch, std::int64_t place) {
    const std::int64_t row = batch * entries[group.entry].inputBatch() + place;
    return order.sampleAt(/*epoch=*/0, index * order.stride, row % group.rows);
  };
  return {order.batchesFrom(0), groupAt, idOf};
}

void partita::forEachBatch(RankContext &run, const DataSet &data,
                           const char *phase, void (RankProgram::*work)(),
                           std::int64_t perMeeting,
                           const std::function<void(std::int64_t)> &visit,
                           const std::function<void()> &meet,
                           std::int64_t mostBatches) {
  Rank &rank = run.rank;
  BatchSequence sequence = data.order
                               ? inOwnShapes(run.job.entries, *data.order)
                               : inOneShape(run, data);
  sequence.groups = std::min(sequence.groups, mostBatches);
  std::unique_ptr<Loader> loader = run.steps->makeLoader(data, sequence);
  PackedWeights packed(run.program, rank);
  std::string broken;
  std::int64_t done = 0, sample = 0;
  auto runBatch = [&](std::int64_t index, const BatchGroup &group,
                      std::int64_t piece) {
    const Program &program = run.current();
    const std::int64_t batch = program.inputBatch();
    if (loader)
      run.steps->takeInputs(*loader);
    std::int64_t first = 0;
    {
      const EvaluatedBatch place(program, rank, sample);
      const PackedWeights::Use use(packed);
      first = rank.firstSample;
      run.steps->issue(phase, ++done, work);
    }
    sample += batch;
    run.steps->finishStreams();
    if (auto note = run.assumptions.read();
        note != Violation::kNoNote && broken.empty())
      broken = run.assumptions.describe(
          program, Violation::decode(note), *data.partFor(group.entry),
          [&](std::int64_t place) {
            return sequence.idOf(index, group, piece, place - first);
          },
          "in eval mode");
    visit(std::min(batch, group.rows - piece * batch));
  };
  auto meetAll = [&] {
    if (rank.violationNote)
      run.waitFor(Activity::ranks,
                  [&] { broken = agreeOnText(run.world, broken); });
    if (!broken.empty()) {
      run.assumptions.reset();
      throw BrokenAssumption(broken);
    }
    if (meet)
      meet();
    run.agree();
  };
  for (std::int64_t index = 0; index < sequence.groups && !run.signal;
       ++index) {
    BatchGroup group;
    run.waitFor(Activity::data, [&] { group = sequence.groupAt(index); });
    if (!group.error.empty())
      throw CausedError(group.error, group.cause);
    run.steps->select(group.entry);
    for (std::int64_t piece = 0; piece < group.batches && !run.signal;
         ++piece) {
      runBatch(index, group, piece);
      if (done % perMeeting == 0 ||
          (index + 1 == sequence.groups && piece + 1 == group.batches))
        meetAll();
    }
  }
}

std::vector<float> partita::countedValuesOf(const RankContext &run,
                                            const Tensor &tensor,
                                            std::int64_t counting) {
  if (!ownsTile(run.current(), tensor, run.world.rank))
    return {};
  std::vector<float> values = run.valuesOf(tensor);
  Tile tile = tileOf(run.current(), tensor, run.world.rank);
  tile.size[0] =
      std::clamp<std::int64_t>(counting - tile.start[0], 0, tile.size[0]);
  values.resize(tile.elements());
  return values;
}
