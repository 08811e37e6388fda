//===- StepPlan.h - Which samples each step trains on -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A run goes on from a position in samples, so that it may resume with another
// batch size.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_JOB_STEPPLAN_H
#define PARTITA_RUNTIME_TRAIN_JOB_STEPPLAN_H

#include "checkpoint/Index.h"
#include "data/Samples.h"
#include "train/job/Options.h"
#include "train/job/OwnData.h"

namespace partita {

class StepPlan {
public:
  /// Throws `Error` if steps are asked for and an epoch has none.
  StepPlan(const Options &options, const DataSet &data, std::int64_t usualBatch,
           const RunState &start, const OwnData *own);

  /// Moves `state` to where the data stands after its step.
  void advance(RunState &state) const;

  /// Where the step begins that follows `done` steps of the whole run.
  DataPosition positionAfter(std::int64_t done) const;

  /// True if a step of this process is the last of its epoch.
  bool endsEpoch(std::int64_t step) const {
    return step > first &&
           positionAfter(step).epoch != positionAfter(step - 1).epoch;
  }

  /// The sample at a place of that step's batch, plus `samples` for each
  /// earlier epoch: the number by which augmentation is drawn.
  std::int64_t sampleAfter(std::int64_t done, std::int64_t place) const;

  /// Returns the entry of that step, or why its batch cannot be made. This may
  /// wait for the workers of a DataLoader.
  BatchShape shapeAfter(std::int64_t done) const;

  /// Returns the steps of this process that may have fewer samples than their
  /// entry. Those of a DataLoader with several shapes never have.
  std::vector<BatchShape> lastBatches() const;
  /// Returns the samples of each epoch that no step takes.
  std::int64_t leftOut() const;

  const RestRule restRule;
  /// With several shapes, `samples` and `batch` count the places of
  /// BatchOrder. Under --own-data, `samples` are those that all sites read in
  /// an epoch.
  const std::int64_t samples, batch, perEpoch;
  /// Steps of the whole run that are done at the start and at the end.
  const std::int64_t first;
  std::int64_t last = 0;
  /// True for a stream, which has no epochs.
  const bool isEndless;

private:
  const Options &options;
  const DataSet &data;
  /// A DataLoader has an order of its own.
  const bool shuffles;
  const DataPosition origin;
  /// This is null without --own-data.
  const OwnData *const own;
  /// Steps that are left of the origin's epoch.
  const std::int64_t rest;
  const std::map<std::string, std::int64_t> drawnAtStart;

  std::int64_t drawnAfter(std::int64_t done, const OwnData::Owner &owner) const;
};

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_JOB_STEPPLAN_H
