//===- DataStepRunner.cpp - Issues the work of an emitted program ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/loop/DataStepRunner.h"
#include "train/state/Variables.h"

#include "base/Clock.h"
#include "base/Notes.h"
#include "base/Replicas.h"
#include "device/stream/GraphDevice.h"
#include "device/stream/MemoryGauge.h"
#include "trace/CallCheck.h"
#include "train/job/Vote.h"

#include <algorithm>
#include <numeric>

using namespace partita;

/// Each graph takes memory on the GPU beside that of its nodes.
static constexpr std::int64_t kMostGraphs = 256;
/// A rank pins the inputs of two steps, each of at most so many bytes.
static constexpr double kMostPinnedBytes = 1 << 29;

static std::size_t bytesOf(const Program &program, const Input &input,
                           int rank) {
  return static_cast<std::size_t>(
             shardOf(program, input.tensor, rank).range.size()) *
         sizeOf(input.tensor.type);
}

/// Returns the most launches that a step may have. Even and odd steps have
/// graphs of their own.
static std::int64_t mostLaunches(const Program &program) {
  return kMostGraphNodes / std::lcm<std::int64_t>(mixingPeriod(program), 2);
}

/// Returns the number of graphs that the steps need, or 0 if that is too much.
/// The answer is the same on all ranks.
static std::int64_t countGraphs(const Program &program) {
  std::int64_t graphs = mixingPeriod(program);
  if (program.accumulation) {
    // A graph reads its inputs from one of two slots.
    graphs = std::lcm<std::int64_t>(graphs, 2);
    // The first step will show more, as a scheduled operation may launch many.
    if (program.accumulation->launches > mostLaunches(program))
      return 0;
    for (int rank = 0; rank < program.workers(); ++rank) {
      double bytes = 0;
      for (const Input &input : program.inputs)
        bytes += double(bytesOf(program, input, rank));
      if (bytes * double(batchesPerStep(program, rank)) > kMostPinnedBytes)
        return 0;
    }
  }
  return graphs > kMostGraphs ? 0 : graphs;
}

DataStepRunner::Runner::Runner(const Program &program, Rank &rank)
    : program(program), batches(program, rank.index),
      hasInputs(std::any_of(program.inputs.begin(), program.inputs.end(),
                            [&](const Input &input) {
                              return hasTile(program, input.tensor, rank.index);
                            })),
      rankProgram(program.make(rank)) {}

DataStepRunner::DataStepRunner(const Job &job, Rank &rank, RankLog &log,
                               CallCheck *checks,
                               const std::function<void()> &beginEntry)
    : StepRunner(rank), job(job), log(log), checks(checks) {
  runners.reserve(job.entries.size());
  for (std::size_t entry = 0; entry < job.entries.size(); ++entry) {
    beginEntry();
    runners.emplace_back(job.entries[entry], rank);
    if (entry > 0)
      readConstants(entry);
  }
  current = &runners.front();
}

void DataStepRunner::readConstants(std::size_t entry) {
  Program own = job.entries[entry];
  own.variables = job.entries.ownVariables(entry);
  own.hostVariables.clear();
  const StartValues values(own, /*weights=*/"", /*needs=*/{}, entry);
  loadVariables(own, values, rank, job.threads, /*showsProgress=*/false);
  // They lie side by side, so that one copy brings them back.
  Range all{INT64_MAX, 0};
  for (const Variable &variable : own.variables)
    for (const LocalShard shard : shardsOf(own, variable.tensor, rank.index))
      if (shard.range.size() > 0)
        all = {std::min(all.begin, shard.offset),
               std::max(all.end,
                        shard.offset +
                            shard.range.size() *
                                std::int64_t(sizeOf(variable.tensor.type)))};
  if (all.end == 0)
    return;
  Runner &runner = runners[entry];
  runner.constantsBegin = all.begin;
  runner.constants.resize(all.size());
  rank.read(runner.constants.data(), all.begin, runner.constants.size());
}

void DataStepRunner::select(std::size_t entry) {
  if (current == &runners[entry])
    return;
  finishStreams();
  current = &runners[entry];
  if (!current->constants.empty())
    rank.write(current->constantsBegin, current->constants.data(),
               current->constants.size());
  if (readError)
    zeroInputs();
}

RankProgram &DataStepRunner::emitted() {
  select(0);
  return *current->rankProgram;
}

void DataStepRunner::prepare(World &world, bool allowsGraphs) {
  std::int64_t lacksGraphs = 1;
  if (rank.device.kind() == Device::Kind::cuda) {
    // NCCL wants a collective captured on all its ranks or on none.
    lacksGraphs = !allowsGraphs || isAvoided(Route::graphs);
    world.maximum(&lacksGraphs, 1);
  }
  if (!lacksGraphs)
    dynamic_cast<GraphDevice &>(rank.device)
        .setGraphRules({mostLaunches(job.program),
                        [this, &world](const std::string &reason) {
                          return isRefusedByAny(world, reason);
                        }});
  for (std::size_t entry = 0; entry < runners.size(); ++entry) {
    Runner &runner = runners[entry];
    const Program &program = runner.program;
    if (!lacksGraphs && job.entries.trains(entry))
      runner.graphs = countGraphs(program);
    if (!runner.hasInputs)
      continue;
    for (const Input &input : program.inputs)
      runner.inputs.push_back(
          {rank.arena + shardOf(program, input.tensor, rank.index).offset,
           bytesOf(program, input, rank.index)});
    runner.prefetch = rank.device.makePrefetch(runner.inputs);
    if (runner.loadsWholeSteps())
      runner.stepPrefetch().reserve(runner.batches.count());
  }
}

bool DataStepRunner::isRefusedByAny(World &world, const std::string &reason) {
  RankLog::Doing doing(log, Activity::ranks);
  job.faults.suspect(rank.index, Cause::graph);
  const std::string why = agreeOnText(
      world,
      reason.empty() ? "" : job.program.nameOf(rank.index) + ": " + reason);
  if (!why.empty() && world.rank == 0)
    noteFallback(Route::graphs, why + ". Steps are launched kernel by kernel");
  return !why.empty();
}

//===----------------------------------------------------------------------===//
// Inputs
//===----------------------------------------------------------------------===//

std::unique_ptr<Loader> DataStepRunner::makeLoader(const DataSet &data,
                                                   BatchSequence sequence) {
  std::vector<Feed> feeds;
  bool readsAny = false;
  for (const Runner &runner : runners) {
    const DataSet *part =
        runner.hasInputs ? data.partFor(feeds.size()) : nullptr;
    feeds.push_back({runner.program, part, runner.prefetch.get(),
                     sequence.areSteps && runner.loadsWholeSteps()});
    readsAny |= part != nullptr;
  }
  // The loader would pass over such a batch, and the rank wait for it for ever.
  sequence.groupAt = [&data, groupAt = sequence.groupAt](std::int64_t index) {
    BatchGroup group = groupAt(index);
    if (group.error.empty() && !data.partFor(group.entry))
      group.error = data.name + " has a batch for entry " +
                    std::to_string(group.entry) + ", but none of its inputs";
    return group;
  };
  // A thread beside those that fill all cores gains only what a disk takes.
  // Where labels are counted, that thread does it.
  const bool readsAhead = job.overlaps || data.isOnDisk || data.order;
  return readsAny ? std::make_unique<Loader>(
                        feeds, rank.index, std::move(sequence),
                        readsAhead ? Reading::ahead : Reading::whenTaken)
                  : nullptr;
}

void DataStepRunner::takeInputs(Loader &from) {
  if (!current->hasInputs)
    return;
  RankLog::Doing doing(log, Activity::data);
  if (current->prefetch)
    return from.deliver(rank.compute);
  std::vector<std::byte *> places;
  for (const DeviceRange &input : current->inputs)
    places.push_back(static_cast<std::byte *>(input.data));
  from.takeTo(places);
}

void DataStepRunner::dropLoader() {
  waitedForData = dataSeconds();
  loader.reset();
  readError.reset();
}

std::size_t DataStepRunner::entryOf(std::int64_t step) {
  if (!job.training.order)
    return job.plan->shapeAfter(step - 1).entry;
  RankLog::Doing doing(log, Activity::data);
  auto start = std::chrono::steady_clock::now();
  const std::size_t entry = job.plan->shapeAfter(step - 1).entry;
  waitedForData += secondsSince(start);
  return entry;
}

void DataStepRunner::selectForStep() { select(entryOf(rank.stepIndex)); }

Loader *DataStepRunner::trainingLoader() {
  if (loader)
    return loader.get();
  firstLoadedStep = rank.stepIndex;
  const std::int64_t done = rank.stepIndex - 1;
  auto groupAt = [this, done](std::int64_t step) {
    BatchShape shape = job.plan->shapeAfter(done + step);
    return BatchGroup{shape.entry, runners[shape.entry].batches.count(),
                      std::move(shape.error), shape.rows, shape.cause};
  };
  auto idOf = [this, done](std::int64_t step, const BatchGroup &group,
                           std::int64_t batch, std::int64_t place) {
    // Inputs that only predictions read may have rows outside the batch.
    const Runner &runner = runners[group.entry];
    place = std::clamp<std::int64_t>(place + runner.batches.firstSample(batch),
                                     0, runner.program.globalBatch - 1);
    return job.plan->sampleAfter(done + step, place);
  };
  loader = makeLoader(job.training, {job.plan->last - done, groupAt, idOf,
                                     /*areSteps=*/true, slot()});
  return loader.get();
}

LabelTally DataStepRunner::tallyLabels(std::int64_t step) {
  RankLog::Doing doing(log, Activity::data);
  Loader *from = current->hasInputs && !readError ? trainingLoader() : nullptr;
  return from ? from->tallyOfStep(step - firstLoadedStep) : LabelTally();
}

void DataStepRunner::zeroInputs() {
  finishCompute();
  const std::vector<DeviceRange> &inputs = current->inputs;
  const std::int64_t kept =
      current->loadsWholeSteps() ? 2 * current->batches.count() : 0;
  for (std::size_t i = 0; i < inputs.size(); ++i) {
    std::vector<std::byte> zeros(inputs[i].bytes);
    rank.device.copyIn(inputs[i].data, zeros.data(), zeros.size());
    for (std::int64_t k = 0; k < kept; ++k)
      std::copy(zeros.begin(), zeros.end(),
                current->prefetch->host(static_cast<int>(k % 2),
                                        k / 2 * inputs.size() + i));
  }
}

void DataStepRunner::takeOrZero(const std::function<void(Loader &)> &take) {
  if (!current->hasInputs || readError)
    return;
  try {
    take(*trainingLoader());
  } catch (const JobEnded &) {
    throw;
  } catch (const Error &error) {
    readError.emplace(error.what(), causeOf(error));
    zeroInputs();
  }
}

void DataStepRunner::load(std::int64_t batch) {
  if (!current->hasInputs)
    return;
  // The time until the next kernel belongs to no layer.
  log.layer("", "");
  if (current->loadsWholeSteps())
    return current->stepPrefetch().deliverInStep(slot(), batch, rank.compute);
  if (current->prefetch && current->isDivided()) {
    // The loader has room for two batches, so the host must wait somewhere.
    // Here it notices failures, while the GPU has a batch left to work on.
    RankLog::Doing doing(log, Activity::device);
    current->prefetch->awaitDelivery();
  }
  takeOrZero([this](Loader &from) { takeInputs(from); });
}

void DataStepRunner::loadWholeBatch(const Variable &variable) {
  const Program &program = current->program;
  const Tensor &tensor = variable.tensor;
  if (readError || !hasTile(program, tensor, rank.index))
    return;
  Tile tile = tileOf(program, tensor, rank.index);
  std::vector<std::int64_t> ids(tile.size[0]);
  for (std::int64_t i = 0; i < tile.size[0]; ++i)
    ids[i] = job.plan->sampleAfter(rank.stepIndex - 1, tile.start[0] + i);
  std::vector<std::byte> values(tile.elements() * sizeOf(tensor.type));
  try {
    RankLog::Doing doing(log, Activity::data);
    const DataSet &data = *job.training.partFor(entry());
    for (std::size_t i = 0; i < program.inputs.size(); ++i)
      if (program.inputs[i].tensor.name == variable.batchOf)
        data.sources[i]->read(ids, tile, values.data());
  } catch (const Error &) {
    // The loader that reads this sample for its micro-batch reports the error.
    return;
  }
  // A GPU may still be working on the step before.
  finishCompute();
  rank.device.copyIn(rank.arena + shardOf(program, tensor, rank.index).offset,
                     values.data(), values.size());
}

//===----------------------------------------------------------------------===//
// Work
//===----------------------------------------------------------------------===//

std::optional<CausedError> DataStepRunner::issueStep() {
  bool hadFailed = readError.has_value();
  for (const Variable &variable : current->program.variables)
    if (!variable.batchOf.empty())
      loadWholeBatch(variable);
  if (!current->isDivided())
    rank.loadBatch(0);
  if (current->loadsWholeSteps())
    takeOrZero([this](Loader &from) {
      RankLog::Doing doing(log, Activity::data);
      from.takeStep(current->stepPrefetch(), slot(), rank.compute);
    });
  auto work = [this] { issue("step", rank.stepIndex, &RankProgram::step); };
  if (current->graphs > 0) {
    rank.device.selectVariant(std::int64_t(entry()) * kMostGraphs +
                              (rank.stepIndex - 1) % current->graphs);
    rank.device.repeat(work);
  } else {
    if (rank.device.kind() == Device::Kind::cuda)
      takeRoute(Route::launches);
    work();
  }
  rank.firstSample = 0;
  current->hasIssuedStep = true;
  if (auto *gauge = dynamic_cast<MemoryGauge *>(&rank.device);
      gauge && usedAfterFirstStep == 0)
    usedAfterFirstStep = gauge->usedBytes();
  return hadFailed ? std::nullopt : readError;
}

void DataStepRunner::issue(const char *phase, std::int64_t number,
                           void (RankProgram::*work)()) {
  log.beginPhase(phase, number);
  if (checks) {
    checks->expect(job.expected.empty() ? nullptr
                                        : job.expected[entry()].get());
    checks->beginPhase(phase, number);
  }
  {
    // A launch spins while the GPU's queue is full, which is no progress. In
    // the first step it may be busy compiling instead.
    std::optional<RankLog::Doing> launching;
    if (rank.device.kind() == Device::Kind::cuda && current->hasIssuedStep)
      launching.emplace(log, Activity::device);
    (current->rankProgram.get()->*work)();
  }
  log.endPhase();
  if (checks)
    checks->endPhase();
}

void DataStepRunner::refresh() {
  select(0);
  issue("refresh", /*number=*/0, &RankProgram::refresh);
  finishStreams();
}

void DataStepRunner::awaitStep() {
  if (current->program.overlapsSteps)
    finishCompute();
  else
    finishStreams();
}

void DataStepRunner::finishCompute() {
  // The compute stream of a CPU has done its work when it was issued.
  if (rank.device.kind() == Device::Kind::cpu)
    return rank.compute.sync();
  RankLog::Doing doing(log, Activity::device);
  rank.compute.sync();
}

void DataStepRunner::finishStreams() {
  // A CPU's thread has nothing to wait for, and helps the comm stream.
  if (rank.device.kind() != Device::Kind::cpu)
    finishCompute();
  auto start = std::chrono::steady_clock::now();
  log.waitBegan(StreamRole::compute);
  rank.comm.sync();
  log.waitEnded(StreamRole::compute);
  waited += secondsSince(start);
}

double DataStepRunner::dataSeconds() const {
  return waitedForData + (loader ? loader->waitedSeconds() : 0);
}
