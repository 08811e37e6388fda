//===- StepPlan.cpp - Which samples each step trains on -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/job/StepPlan.h"

#include "data/SampleOrder.h"

#include <algorithm>

using namespace partita;

/// An epoch keeps its length while sites come and go, and so does the schedule.
static std::int64_t samplesOfEpoch(const OwnData &own, std::int64_t batch,
                                   const RunState &start) {
  bool areKnown = std::all_of(own.owners.begin(), own.owners.end(),
                              [&](const OwnData::Owner &each) {
                                return start.drawn.count(each.digest) > 0;
                              });
  return areKnown ? std::max(start.samplesOfEpoch, batch)
                  : own.batchesOfPass(&OwnData::Owner::places) * batch;
}

/// Chooses the rule, and tells it to the order of the data.
static RestRule settleRest(const Options &options, const DataSet &data,
                           const RunState &start) {
  const RestRule rule = start.hasWholeBatches ? RestRule::keptIfCompiled
                        : options.dropsLast   ? RestRule::dropped
                                              : RestRule::kept;
  if (data.order)
    data.order->follow(rule);
  return rule;
}

/// Returns the samples of one shape, without the rows that the last batch of a
/// DataLoader lacks.
static std::int64_t samplesToTrain(const DataSet &data) {
  return data.samples - data.missingRows;
}

/// Returns the steps from a place to the end of its epoch.
static std::int64_t stepsFrom(std::int64_t place, const DataSet &data,
                              RestRule rule) {
  return data.order
             ? data.order->batchesFrom(place)
             : data.sizes.countBatches(samplesToTrain(data) - place, rule);
}

StepPlan::StepPlan(const Options &options, const DataSet &data,
                   std::int64_t usualBatch, const RunState &start,
                   const OwnData *own)
    : restRule(settleRest(options, data, start)),
      samples(own          ? samplesOfEpoch(*own, usualBatch, start)
              : data.order ? data.order->places
                           : data.samples),
      batch(data.order ? data.order->stride : data.sizes.batch()),
      perEpoch(own ? samples / batch : stepsFrom(0, data, restRule)),
      first(start.step),
      last(std::max(first, options.steps.value_or(INT64_MAX))),
      isEndless(data.isEndless), options(options), data(data),
      shuffles(options.data.shuffle && data.batchRows == 0),
      origin(start.position), own(own),
      rest(own ? std::max<std::int64_t>(0, samples - origin.sample) / batch
               : stepsFrom(origin.sample, data, restRule)),
      drawnAtStart(start.drawn) {
  if (own && data.missingRows > 0)
    throw Error("--own-data takes whole batches, and the last of " + data.name +
                " is short; give the DataLoader drop_last=True");
  if (!data.order && data.batchRows > 0 && batch % data.batchRows != 0)
    throw Error(data.name + " makes batches of " +
                std::to_string(data.batchRows) + ", and a step takes " +
                std::to_string(batch) +
                " samples; give --batch that size, or a multiple of it");
  if (isEndless &&
      (!options.steps || options.evalsEachEpoch || options.asksAfterEpochs))
    throw Error(data.name + " is a stream without a length, and has no epochs; "
                            "give --steps, and --eval-every in steps");
  std::int64_t epochs =
      options.epochs.value_or(options.steps ? INT64_MAX : 1) - origin.epoch;
  if (epochs <= 0)
    last = first;
  if (last == first)
    return;
  if (perEpoch == 0)
    throw Error(data.name + " has " +
                std::to_string(own ? samples : data.allSamples()) +
                " samples, expected at least one batch of " +
                std::to_string(batch) +
                "; add samples, compile with a smaller --batch, or train "
                "without --drop-last");
  if (epochs <= (INT64_MAX - first) / perEpoch)
    last = std::min(last, first + rest + (epochs - 1) * perEpoch);
  if (last <= start.endedBefore)
    last = first;
}

DataPosition StepPlan::positionAfter(std::int64_t done) const {
  done -= first;
  if (done < rest || perEpoch == 0)
    return {origin.epoch, origin.sample + done * batch};
  done -= rest;
  return {origin.epoch + 1 + done / perEpoch, done % perEpoch * batch};
}

std::int64_t StepPlan::drawnAfter(std::int64_t done,
                                  const OwnData::Owner &owner) const {
  auto before = drawnAtStart.find(owner.digest);
  return (before == drawnAtStart.end() ? 0 : before->second) +
         (done - first) * std::int64_t(owner.places.size());
}

void StepPlan::advance(RunState &state) const {
  state.position = positionAfter(state.step);
  if (!own)
    return;
  state.samplesOfEpoch = samples;
  for (const OwnData::Owner &owner : own->owners)
    state.drawn[owner.digest] = drawnAfter(state.step, owner);
}

std::int64_t StepPlan::sampleAfter(std::int64_t done,
                                   std::int64_t place) const {
  if (own) {
    const OwnData::Owner &owner = own->own();
    auto [pass, at] =
        std::div(drawnAfter(done, owner) + indexAmong(owner.places, place),
                 owner.samples);
    return pass * owner.samples +
           SampleOrder(options.seed, pass, owner.samples, shuffles).at(at);
  }
  DataPosition position = positionAfter(done);
  if (data.order)
    return data.order->sampleAt(position.epoch, position.sample, place);
  SampleOrder order(options.seed, position.epoch, samples, shuffles);
  // A short batch is filled up with copies of its own samples.
  const std::int64_t left =
      std::max<std::int64_t>(samplesToTrain(data) - position.sample, 1);
  return position.epoch * samples + order.at(position.sample + place % left);
}

BatchShape StepPlan::shapeAfter(std::int64_t done) const {
  if (own)
    return {data.entry, batch};
  const DataPosition position = positionAfter(done);
  return data.order
             ? data.order->shapeAt(position.epoch, position.sample)
             : data.sizes.shapeFor(samplesToTrain(data) - position.sample);
}

std::vector<BatchShape> StepPlan::lastBatches() const {
  std::vector<BatchShape> shapes;
  if (isEndless || (data.order && data.batchRows > 0))
    return shapes;
  // A run that resumes with another batch size has two different rests. The
  // batches of several shapes come in any order.
  const std::int64_t end = std::min(last, first + rest + perEpoch);
  for (std::int64_t done = data.order ? first : first + rest - 1; done < end;
       done += data.order ? 1 : std::max<std::int64_t>(perEpoch, 1))
    if (done >= first)
      shapes.push_back(shapeAfter(done));
  return shapes;
}

std::int64_t StepPlan::leftOut() const {
  if (isEndless || own)
    return 0;
  return data.order ? data.order->leftOut
                    : std::max<std::int64_t>(
                          samplesToTrain(data) - perEpoch * batch, 0);
}
