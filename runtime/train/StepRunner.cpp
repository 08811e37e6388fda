//===- StepRunner.cpp - Issues the work of an emitted program -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/StepRunner.h"

#include "base/Clock.h"
#include "base/Notes.h"
#include "base/Replicas.h"
#include "device/stream/GraphDevice.h"
#include "trace/CallCheck.h"
#include "train/ReleasedProgram.h"
#include "train/Vote.h"

#include <algorithm>
#include <numeric>

using namespace partita;

/// Each graph takes memory on the GPU, and so does each of its nodes.
static constexpr std::int64_t kMostGraphs = 256, kMostNodes = 1 << 15;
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
  return kMostNodes / std::lcm<std::int64_t>(mixingPeriod(program), 2);
}

/// Returns the number of graphs that the steps need, or 0 if that is too much.
/// The answer is the same on all ranks.
static std::int64_t countGraphs(const Program &program) {
  std::int64_t graphs = mixingPeriod(program);
  if (program.accumulation) {
    // A graph reads its inputs from one of two slots.
    graphs = std::lcm<std::int64_t>(graphs, 2);
    // The first step will show more, as a scheduled operation may launch many.
    if (launchesPerStep(program) > mostLaunches(program))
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

StepRunner::StepRunner(const Program &program, Rank &rank, RankLog &log,
                       CallCheck *checks, bool hasSpareCore)
    : program(program), rank(rank), log(log), checks(checks),
      hasSpareCore(hasSpareCore), batches(program, rank.index),
      isDivided(program.accumulation),
      hasInputs(std::any_of(program.inputs.begin(), program.inputs.end(),
                            [&](const Input &input) {
                              return hasTile(program, input.tensor, rank.index);
                            })),
      rankProgram(makeRankProgram(program, rank)) {
  rank.runner = this;
}

StepRunner::~StepRunner() { rank.runner = nullptr; }

void StepRunner::prepare(World &world, bool allowsGraphs) {
  if (rank.device.kind() == Device::Kind::cuda) {
    // NCCL wants a collective captured on all its ranks or on none.
    std::int64_t lacksGraphs = !allowsGraphs || isAvoided(Route::graphs);
    world.maximum(&lacksGraphs, 1);
    graphs = lacksGraphs ? 0 : countGraphs(program);
  }
  if (usesGraphs())
    dynamic_cast<GraphDevice &>(rank.device)
        .setGraphRules(
            {mostLaunches(program), [this, &world](const std::string &reason) {
               return isRefusedByAny(world, reason);
             }});
  if (!hasInputs)
    return;
  for (const Input &input : program.inputs)
    inputs.push_back(
        {rank.arena + shardOf(program, input.tensor, rank.index).offset,
         bytesOf(program, input, rank.index)});
  prefetch = rank.device.makePrefetch(inputs);
  if (loadsWholeSteps())
    stepPrefetch().reserve(batches.count());
}

bool StepRunner::isRefusedByAny(World &world, const std::string &reason) {
  RankLog::Doing doing(log, Activity::ranks);
  const std::string why = agreeOnText(
      world, reason.empty() ? "" : program.nameOf(rank.index) + ": " + reason);
  if (!why.empty() && world.rank == 0)
    noteFallback(Route::graphs, why + ". Steps are launched kernel by kernel");
  return !why.empty();
}

//===----------------------------------------------------------------------===//
// Inputs
//===----------------------------------------------------------------------===//

void Rank::selectBatch(std::int64_t batch) {
  microStep = batch;
  firstSample = runner->batches.firstSample(batch);
}

void Rank::loadBatch(std::int64_t batch) {
  selectBatch(batch);
  runner->load(batch);
}

std::unique_ptr<Loader> StepRunner::makeLoader(
    const DataSet &data, std::int64_t count,
    std::function<std::int64_t(std::int64_t, std::int64_t)> idOf,
    BatchGrouping grouping) {
  if (!hasInputs)
    return nullptr;
  // A thread beside those that fill all cores gains only what a disk takes.
  Reading reading =
      hasSpareCore || data.isOnDisk ? Reading::ahead : Reading::whenTaken;
  return std::make_unique<Loader>(program, data, rank.index, count,
                                  std::move(idOf), prefetch.get(), reading,
                                  grouping);
}

void StepRunner::takeInputs(Loader &from) {
  RankLog::Doing doing(log, Activity::data);
  if (prefetch)
    return from.deliver(rank.compute);
  std::vector<std::byte *> places;
  for (const DeviceRange &input : inputs)
    places.push_back(static_cast<std::byte *>(input.data));
  from.takeTo(places);
}

void StepRunner::trainOn(const DataSet &data, SampleLookup order,
                         std::int64_t last) {
  training = &data;
  sampleAfter = std::move(order);
  lastStep = last;
}

void StepRunner::dropLoader() {
  waitedForData = dataSeconds();
  loader.reset();
  readError.reset();
}

Loader &StepRunner::trainingLoader() {
  std::int64_t perStep = batches.count();
  if (!loader) {
    firstLoadedStep = rank.stepIndex;
    std::int64_t done = rank.stepIndex - 1;
    auto idOf = [this, perStep, done](std::int64_t index, std::int64_t place) {
      // Inputs that only predictions read may have rows outside the batch.
      place =
          std::clamp<std::int64_t>(place + batches.firstSample(index % perStep),
                                   0, program.globalBatch - 1);
      return sampleAfter(done + index / perStep, place);
    };
    loader = makeLoader(
        *training, std::min(lastStep - done, INT64_MAX / perStep) * perStep,
        idOf, {perStep, loadsWholeSteps(), slot()});
  }
  return *loader;
}

LabelTally StepRunner::tallyLabels(std::int64_t step) {
  RankLog::Doing doing(log, Activity::data);
  if (!hasInputs || readError)
    return {};
  Loader &from = trainingLoader();
  return from.tallyOfStep(step - firstLoadedStep);
}

void StepRunner::takeOrZero(const std::function<void(Loader &)> &take) {
  if (!hasInputs || readError)
    return;
  std::int64_t perStep = batches.count();
  try {
    take(trainingLoader());
  } catch (const JobEnded &) {
    throw;
  } catch (const Error &error) {
    readError = error.what();
    finishCompute();
    for (std::size_t i = 0; i < inputs.size(); ++i) {
      std::vector<std::byte> zeros(inputs[i].bytes);
      rank.device.copyIn(inputs[i].data, zeros.data(), zeros.size());
      for (std::int64_t k = 0; loadsWholeSteps() && k < 2 * perStep; ++k)
        std::copy(
            zeros.begin(), zeros.end(),
            prefetch->host(static_cast<int>(k % 2), k / 2 * inputs.size() + i));
    }
  }
}

void StepRunner::load(std::int64_t batch) {
  if (!hasInputs)
    return;
  // The time until the next kernel belongs to no layer.
  log.layer("", "");
  if (loadsWholeSteps())
    return stepPrefetch().deliverInStep(slot(), batch, rank.compute);
  if (prefetch && isDivided) {
    // The loader has room for two batches, so the host must wait somewhere.
    // Here it notices failures, while the GPU has a batch left to work on.
    RankLog::Doing doing(log, Activity::device);
    prefetch->awaitDelivery();
  }
  takeOrZero([this](Loader &from) { takeInputs(from); });
}

void StepRunner::loadWholeBatch(const Variable &variable) {
  const Tensor &tensor = variable.tensor;
  if (readError || !hasTile(program, tensor, rank.index))
    return;
  Tile tile = tileOf(program, tensor, rank.index);
  std::vector<std::int64_t> ids(tile.size[0]);
  for (std::int64_t i = 0; i < tile.size[0]; ++i)
    ids[i] = sampleAfter(rank.stepIndex - 1, tile.start[0] + i);
  std::vector<std::byte> values(tile.elements() * sizeOf(tensor.type));
  try {
    RankLog::Doing doing(log, Activity::data);
    for (std::size_t i = 0; i < program.inputs.size(); ++i)
      if (program.inputs[i].tensor.name == variable.batchOf)
        training->sources[i]->read(ids, tile, values.data());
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

std::optional<std::string> StepRunner::issueStep() {
  bool hadFailed = readError.has_value();
  for (const Variable &variable : program.variables)
    if (!variable.batchOf.empty())
      loadWholeBatch(variable);
  if (!isDivided)
    rank.loadBatch(0);
  if (loadsWholeSteps())
    takeOrZero([this](Loader &from) {
      RankLog::Doing doing(log, Activity::data);
      from.takeStep(stepPrefetch(), rank.compute);
    });
  auto work = [this] { issue("step", rank.stepIndex, &RankProgram::step); };
  if (usesGraphs()) {
    rank.device.selectVariant((rank.stepIndex - 1) % graphs);
    rank.device.repeat(work);
  } else {
    if (rank.device.kind() == Device::Kind::cuda)
      takeRoute(Route::launches);
    work();
  }
  rank.firstSample = 0;
  hasIssuedStep = true;
  return hadFailed ? std::nullopt : readError;
}

void StepRunner::issue(const char *phase, std::int64_t number,
                       void (RankProgram::*work)()) {
  log.beginPhase(phase, number);
  if (checks)
    checks->beginPhase(phase, number);
  {
    // A launch spins while the GPU's queue is full, which is no progress. In
    // the first step it may be busy compiling instead.
    std::optional<RankLog::Doing> launching;
    if (rank.device.kind() == Device::Kind::cuda && hasIssuedStep)
      launching.emplace(log, Activity::device);
    (rankProgram.get()->*work)();
  }
  log.endPhase();
  if (checks)
    checks->endPhase();
}

void StepRunner::refresh() {
  issue("refresh", /*number=*/0, &RankProgram::refresh);
  finishStreams();
}

void StepRunner::awaitStep() {
  if (program.overlapsSteps)
    finishCompute();
  else
    finishStreams();
}

void StepRunner::finishCompute() {
  // The compute stream of a CPU has done its work when it was issued.
  if (rank.device.kind() == Device::Kind::cpu)
    return rank.compute.sync();
  RankLog::Doing doing(log, Activity::device);
  rank.compute.sync();
}

void StepRunner::finishStreams() {
  // A CPU's thread has nothing to wait for, and helps the comm stream.
  if (rank.device.kind() != Device::Kind::cpu)
    finishCompute();
  auto start = std::chrono::steady_clock::now();
  log.waitBegan(StreamRole::compute);
  rank.comm.sync();
  log.waitEnded(StreamRole::compute);
  waited += secondsSince(start);
}

double StepRunner::dataSeconds() const {
  return waitedForData + (loader ? loader->waitedSeconds() : 0);
}
