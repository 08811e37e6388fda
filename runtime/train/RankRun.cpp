//===- RankRun.cpp - One rank's run of a program ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements RankRun.h.
//
//===----------------------------------------------------------------------===//

#include "train/RankRun.h"

#include "base/Clock.h"
#include "base/Signals.h"
#include "data/SampleOrder.h"
#include "io/NpyFile.h"

#include <algorithm>
#include <cmath>
#include <cstring>
#include <limits>
#include <numeric>
#include <optional>
#include <sys/resource.h>

using namespace partita;

using Clock = std::chrono::steady_clock;

static std::size_t bytesOfArena(const Program &program, int rank) {
  return static_cast<std::size_t>(
      program.arenaBytes[program.classOfRank[rank]]);
}

/// The most memory that this process has had, on the host.
static std::int64_t residentBytes() {
  rusage usage{};
  // In units of 1024 bytes on Linux.
  return getrusage(RUSAGE_SELF, &usage) == 0 ? usage.ru_maxrss * 1024 : 0;
}

StepPlan partita::planSteps(const Options &options, std::int64_t samples,
                            std::int64_t batch) {
  StepPlan plan;
  plan.perEpoch = samples / batch;
  if (options.steps && !options.epochs)
    plan.all = *options.steps;
  else if (options.epochs.value_or(1) >
           INT64_MAX / std::max<std::int64_t>(plan.perEpoch, 1))
    plan.all = INT64_MAX;
  else
    plan.all = options.epochs.value_or(1) * plan.perEpoch;
  if (options.steps)
    plan.all = std::min(plan.all, *options.steps);
  if (plan.perEpoch > 0)
    plan.epochs = (plan.all + plan.perEpoch - 1) / plan.perEpoch;
  return plan;
}

RankRun::RankRun(Job &job, World &world, int localRank, RankLog &log)
    : job(job), program(job.program), world(world), log(log),
      device(job.backend.makeDevice(
          world.rank, {localRank, job.threads, job.overlaps}, job.failure)),
      arena(*device, bytesOfArena(program, world.rank)),
      compute(device->makeCompute()), comm(device->makeComm(*compute)),
      checks(job.options.debugCollectives
                 ? std::make_unique<CallCheck>(
                       world.rank, program.classOfRank[world.rank], *device,
                       job.expected.get(), program.workers())
                 : nullptr),
      parts{program,      job.backend, world, *device, *compute, *comm,
            arena.data(), job.failure, {},    {},      &log,     checks.get()},
      rank(parts), signalsAnswered(*device) {
  compute->observeBy(&log, StreamRole::compute);
  comm->observeBy(&log, StreamRole::comm);
  log.check(checks.get());
  if (!job.options.trace.empty())
    log.trace(job.options.traceSteps);
  rank.seed = job.options.seed;
  rank.lr = static_cast<float>(job.options.lr);
  loadVariables(program, job.values, world.rank, *device, arena.data());
  emitted = program.make(rank);
  if (!serves()) {
    std::vector<DeviceRange> inputs;
    for (const Input &input : program.inputs)
      inputs.push_back(
          {arena.data() + input.tensor.offsets[rank.rankClass],
           static_cast<std::size_t>(
               tileOf(program, input.tensor, world.rank).elements()) *
               sizeOf(input.tensor.type)});
    prefetch = device->makePrefetch(inputs);
  }
  if (world.size > 1) {
    std::vector<int> members(static_cast<std::size_t>(world.size));
    std::iota(members.begin(), members.end(), 0);
    everybody = world.communicator(members);
    everybody->observeBy(parts.observer, std::move(members));
  }
}

RankRun::~RankRun() { log.check(nullptr); }

void RankRun::stop() noexcept {
  comm->finish();
  compute->finish();
}

int RankRun::run() {
  usesGraphs = job.options.trains() && repeatsSteps();
  if (first())
    metrics = std::make_unique<Metrics>(job.options.metrics);
  if (talks())
    greet();
  scanLabels();
  if (job.options.trains())
    train();
  if (job.options.checkReplicas)
    checkReplicas();
  if (job.options.eval && !signal)
    evaluate();
  if (!job.options.predict.empty() && !signal)
    predict();
  // What was trained so far is worth keeping after a signal, too.
  if (!job.options.save.empty())
    save();
  return signal;
}

bool RankRun::repeatsSteps() const {
  // Traces tell of kernels one by one; compared collectives and those of the
  // host wait there.
  bool isHostAsked =
      !job.options.channel.empty() && job.options.channel != "nccl";
  return device->kind() == Device::Kind::cuda && job.options.graphs &&
         !isHostAsked && job.options.trace.empty() && !checks &&
         std::all_of(parts.communicators.begin(), parts.communicators.end(),
                     [](const auto &group) { return group->fitsGraphs(); });
}

void RankRun::greet() const {
  std::string grid;
  for (const GridAxis &axis : program.grid)
    grid += (grid.empty() ? "" : " x ") + axis.name + "=" +
            std::to_string(axis.size);
  std::string servers =
      program.servers == 0
          ? ""
          : " (" + std::to_string(program.workers()) + " that train, " +
                std::to_string(program.servers) +
                (program.servers == 1 ? " server)" : " servers)");
  std::string channel =
      job.options.channel.empty() ? "" : ", backend " + job.options.channel;
  std::printf("%s: %d %s%s%s%s%s%s, %s each, %lld samples per step%s%s%s\n",
              program.name.c_str(), world.size,
              world.size == 1 ? "rank" : "ranks",
              world.size == 1  ? ""
              : job.oneProcess ? " as threads"
                               : " as processes",
              channel.c_str(), servers.c_str(), grid.empty() ? "" : ", grid ",
              grid.c_str(), device->name().c_str(),
              static_cast<long long>(program.globalBatch),
              program.semantics.empty() ? "" : ", ", program.semantics.c_str(),
              usesGraphs ? ", steps are CUDA graphs" : "");
  if (checks)
    std::printf("each collective is compared across ranks before it begins%s\n",
                job.expected ? ", and with the certificate"
                             : "; there is no certificate beside the program");
  std::fflush(stdout);
}

//===----------------------------------------------------------------------===//
// Training
//===----------------------------------------------------------------------===//

void RankRun::scanLabels() {
  const Options &options = job.options;
  auto inFileOrder = [](std::int64_t place) { return place; };
  std::int64_t samples = job.training.samples, batch = program.globalBatch;
  if (options.trains() && samples >= batch) {
    StepPlan plan = planSteps(options, samples, batch);
    // A short run does not wait for all labels of a large data set.
    bool isShort = plan.all < plan.perEpoch;
    SampleOrder order(options.seed, 0, samples, isShort && options.shuffle);
    signal = trainingLabels.scan(
        program, job.training, isShort ? plan.all * batch : samples,
        [&](std::int64_t place) { return order.at(place); }, world, log);
  }
  if (options.eval && !signal)
    signal =
        evaluationLabels.scan(program, job.evaluation, job.evaluation.samples,
                              inFileOrder, world, log);
}

void RankRun::weighLabels(std::int64_t step, std::int64_t perEpoch,
                          ProgressLine &progress) {
  std::int64_t batch = program.globalBatch;
  std::int64_t begin = (step - 1) % perEpoch * batch;
  SampleOrder order(job.options.seed, (step - 1) / perEpoch,
                    job.training.samples, job.options.shuffle);
  double share = trainingLabels.countedShare(
      batch, [&](std::int64_t place) { return order.at(begin + place); });
  rank.labelWeight = share > 0 ? static_cast<float>(1 / share) : 1.0f;
  if (share > 0 || !first() || std::exchange(warnedOfIgnoredBatch, true))
    return;
  progress.finish();
  std::fprintf(stderr,
               "warning: all labels of step %lld are ignored; such steps have "
               "loss 0 and gradients 0\n",
               static_cast<long long>(step));
}

void RankRun::train() {
  const Options &options = job.options;
  std::int64_t samples = job.training.samples, batch = program.globalBatch;
  StepPlan plan = planSteps(options, samples, batch);
  if (talks() && samples % batch != 0)
    std::printf("each epoch leaves out %lld of %lld samples, which do not fill "
                "a batch\n",
                static_cast<long long>(samples % batch),
                static_cast<long long>(samples));
  // The order is asked for batch after batch: one epoch's is kept at a time.
  auto order = std::make_shared<std::pair<std::int64_t, SampleOrder>>(
      0, SampleOrder(options.seed, 0, samples, options.shuffle));
  MicroSteps microSteps(program, world.rank);
  std::int64_t perStep = microSteps.count();
  auto idOf = [=](std::int64_t index, std::int64_t place) {
    std::int64_t step = index / perStep;
    // Inputs that only predictions read may have rows outside the batch.
    place = std::clamp<std::int64_t>(
        place + microSteps.firstSample(index % perStep), 0, batch - 1);
    std::int64_t epoch = step / plan.perEpoch;
    if (order->first != epoch)
      *order = {epoch,
                SampleOrder(options.seed, epoch, samples, options.shuffle)};
    return order->second.at(step % plan.perEpoch * batch + place);
  };
  std::optional<Loader> loader;
  if (!serves())
    loader.emplace(program, job.training, world.rank,
                   std::min(plan.all, INT64_MAX / perStep) * perStep, idOf,
                   prefetch.get(), readingOf(job.training), perStep);
  ProgressLine progress(!talks(), /*rewrites=*/job.oneProcess, batch,
                        plan.epochs, plan.perEpoch, plan.all);
  {
    RankLog::Doing doing(log, Activity::ranks);
    world.barrier();
  }
  parts.traffic.restart();
  double waitedBefore = compute->waitedSeconds() + waited;
  Clock::time_point start = Clock::now();
  std::int64_t step = 0;
  while (step < plan.all && !signal) {
    Clock::time_point stepStart = Clock::now();
    ++step;
    log.beginStep(step);
    weighLabels(step, plan.perEpoch, progress);
    rank.stepIndex = step;
    ++rank.updateIndex;
    issueStep(microSteps, loader ? &*loader : nullptr);
    bool looksAtGradients =
        options.gradientNorm || (step == 1 && !options.dumpStep.empty());
    if (program.overlapsSteps && perStep == 1 && !looksAtGradients)
      finishCompute();
    else
      finishStreams();
    log.stepDone(step);
    if (looksAtGradients)
      gatherOwned();
    float loss = serves() ? 0 : numberOf(program.loss);
    float unscale = 1;
    if (program.unscale) {
      unscale = numberOf(*program.unscale);
      // Servers know whether to update, not the scale.
      if (!serves())
        tellScale(step, unscale, progress);
      if (unscale == 0)
        --rank.updateIndex;
    }
    if (step == 1 && !options.dumpStep.empty()) {
      std::vector<const Tensor *> gradients;
      for (const Tensor &gradient : program.gradients)
        gradients.push_back(&gradient);
      saveTensors(program, gradients, "grad:", options.dumpStep, world, *device,
                  arena.data(), unscale);
    }
    std::optional<double> norm;
    if (options.gradientNorm)
      norm = gradientNorm() * unscale;
    signal = answeredSignal();
    // Servers need the answer in any case.
    if (!signal || program.servers > 0)
      askForSignals(loss);
    if (serves())
      loss = askedLoss();
    if (first())
      metrics->step(step, (step - 1) / plan.perEpoch + 1, loss, options.lr,
                    secondsSince(start),
                    double(batch) / secondsSince(stepStart), norm, lossScale);
    // All ranks have the same bits and come to the same conclusion.
    if (!std::isfinite(loss)) {
      finishStreams();
      progress.finish();
    }
    checkLoss(loss, step, plan.perEpoch);
    progress.step(step, loss, secondsSince(start));
  }
  log.beginStep(0);
  finishStreams();
  if (!signal)
    signal = answeredSignal();
  double seconds = secondsSince(start);
  stepsDone = step;
  progress.finish();
  if (signal && talks())
    std::printf("stopped by signal %d after step %lld\n", signal,
                static_cast<long long>(step));
  reportTraining(step, seconds,
                 compute->waitedSeconds() + waited - waitedBefore +
                     (loader ? loader->waitedSeconds() : 0));
  if (!options.trace.empty())
    writeTrace(std::min(step, options.traceSteps));
}

void RankRun::issueStep(const MicroSteps &microSteps, Loader *loader) {
  for (std::int64_t i = 0; i < microSteps.count(); ++i) {
    if (i > 0)
      finishStreams();
    if (loader)
      takeInputs(*loader);
    rank.microStep = i;
    rank.firstSample = microSteps.firstSample(i);
    bool isLast = i + 1 == microSteps.count();
    auto work = [&] {
      issue(isLast ? "step" : "accumulate", rank.stepIndex,
            isLast ? &RankProgram::step : &RankProgram::accumulate);
    };
    // A device keeps one graph: that of the function which runs most often.
    if (usesGraphs && (!isLast || i == 0))
      device->repeat(work);
    else
      work();
  }
  rank.firstSample = 0;
}

void RankRun::checkLoss(float loss, std::int64_t step,
                        std::int64_t perEpoch) const {
  if (std::isfinite(loss))
    return;
  char text[160];
  std::snprintf(text, sizeof(text),
                "the loss is %s at step %lld (epoch %lld), expected a finite "
                "number; try a smaller --lr (now %g)",
                std::isnan(loss) ? "not a number" : "infinite",
                static_cast<long long>(step),
                static_cast<long long>((step - 1) / perEpoch + 1),
                job.options.lr);
  throw AgreedError(text);
}

void RankRun::issue(const char *phase, std::int64_t number,
                    void (RankProgram::*work)()) {
  log.beginPhase(phase, number);
  if (checks)
    checks->beginPhase(phase);
  (emitted.get()->*work)();
  log.endPhase();
  if (checks)
    checks->endPhase();
}

void RankRun::gatherOwned() {
  emitted->gather();
  finishStreams();
}

float RankRun::numberOf(const Tensor &tensor) {
  float number = 0;
  device->copyOut(&number, arena.data() + tensor.offsets[rank.rankClass],
                  sizeof(number));
  return number;
}

void RankRun::tellScale(std::int64_t step, float unscale,
                        ProgressLine &progress) {
  double scale = numberOf(*program.lossScale);
  bool isNew = !lossScale || *lossScale != scale;
  lossScale = scale;
  if (!talks() || !isNew)
    return;
  progress.finish();
  if (unscale == 0)
    std::printf("step %lld skipped: gradients are too large for fp16; ",
                static_cast<long long>(step));
  std::printf("loss scale %g from step %lld on\n", scale,
              static_cast<long long>(step + 1));
}

Reading RankRun::readingOf(const DataSet &data) const {
  // A thread beside those that fill all cores gains only what a disk takes.
  return job.overlaps || data.isOnDisk ? Reading::ahead : Reading::whenTaken;
}

void RankRun::takeInputs(Loader &loader) {
  RankLog::Doing doing(log, Activity::data);
  if (prefetch)
    return loader.deliver(*compute);
  std::vector<std::byte *> places;
  for (const Input &input : program.inputs)
    places.push_back(arena.data() + input.tensor.offsets[rank.rankClass]);
  loader.takeTo(places);
}

void RankRun::finishCompute() {
  // The compute stream of a CPU has done its work when it was issued.
  if (device->kind() == Device::Kind::cpu)
    return compute->sync();
  RankLog::Doing doing(log, Activity::device);
  compute->sync();
}

void RankRun::finishStreams() {
  // A CPU's thread has nothing to wait for, and helps the comm stream.
  if (device->kind() != Device::Kind::cpu)
    finishCompute();
  Clock::time_point start = Clock::now();
  log.waitBegan(StreamRole::compute);
  comm->sync();
  log.waitEnded(StreamRole::compute);
  waited += secondsSince(start);
}

int RankRun::agreeOnSignal() {
  Clock::time_point start = Clock::now();
  std::int64_t number = SignalWatch::pending();
  RankLog::Doing doing(log, Activity::ranks);
  world.maximum(&number, 1);
  waited += secondsSince(start);
  return static_cast<int>(number);
}

// What ranks tell each other in place of a signal, above all of these.
static constexpr std::int64_t kLossIsInfinite = 1000, kLossIsNoNumber = 1001;

void RankRun::askForSignals(float loss) {
  static constexpr CallSite site{"signals", "(runtime)", -1};
  signalOfRanks = SignalWatch::pending();
  if (!std::isfinite(loss))
    signalOfRanks = std::isnan(loss) ? kLossIsNoNumber : kLossIsInfinite;
  if (!everybody)
    return;
  everybody->allReduce(*comm, &signalOfRanks, 1, Reduction::max, site);
  comm->record(signalsAnswered);
  comm->postpone();
}

int RankRun::answeredSignal() {
  compute->wait(signalsAnswered);
  return static_cast<int>(signalOfRanks);
}

float RankRun::askedLoss() {
  switch (answeredSignal()) {
  case kLossIsNoNumber:
    return std::numeric_limits<float>::quiet_NaN();
  case kLossIsInfinite:
    return std::numeric_limits<float>::infinity();
  default:
    return 0;
  }
}

void RankRun::reportTraining(std::int64_t steps, double seconds,
                             double waitedSeconds) {
  struct Figures {
    double utilisation, peakRate, bytes;
    std::int64_t plannedBytes, arenaBytes, residentBytes;
  };
  Figures mine{seconds > 0 ? std::clamp(1 - waitedSeconds / seconds, 0.0, 1.0)
                           : 0,
               parts.traffic.peakRate(),
               double(parts.traffic.totalBytes()),
               program.arenaBytes[rank.rankClass],
               static_cast<std::int64_t>(arena.size()),
               residentBytes()};
  RankLog::Doing doing(log, Activity::ranks);
  std::vector<std::vector<std::byte>> all = world.gather(&mine, sizeof(mine));
  if (!first())
    return;
  Metrics::Closing closing;
  closing.steps = steps;
  closing.samples = steps * program.globalBatch;
  closing.seconds = seconds;
  closing.lowestUtilisation = 2;
  for (int index = 0; index < world.size; ++index) {
    Figures figures;
    std::memcpy(&figures, all[index].data(), sizeof(figures));
    closing.bytesSent += figures.bytes;
    closing.peakRate = std::max(closing.peakRate, figures.peakRate);
    closing.plannedBytes = std::max(closing.plannedBytes, figures.plannedBytes);
    closing.arenaBytes = std::max(closing.arenaBytes, figures.arenaBytes);
    closing.residentBytes =
        std::max(closing.residentBytes, figures.residentBytes);
    // Servers wait for the others, which is what they are for.
    if (index >= program.workers())
      continue;
    closing.utilisation += figures.utilisation / program.workers();
    if (figures.utilisation < closing.lowestUtilisation) {
      closing.lowestUtilisation = figures.utilisation;
      closing.lowestRank = index;
    }
  }
  metrics->closing(closing);
  if (talks())
    printClosing(closing, job.oneProcess);
}

//===----------------------------------------------------------------------===//
// Evaluation and prediction
//===----------------------------------------------------------------------===//

void RankRun::forEvaluationBatches(
    const std::function<void(std::int64_t)> &issueBatch,
    const std::function<void(std::int64_t, std::int64_t)> &visit) {
  std::int64_t samples = job.evaluation.samples, batch = program.inputBatch();
  std::int64_t batches = (samples + batch - 1) / batch;
  // The last batch is filled up with samples from the beginning.
  auto idOf = [=](std::int64_t index, std::int64_t place) {
    return (index * batch + place) % samples;
  };
  std::optional<Loader> loader;
  if (!serves())
    loader.emplace(program, job.evaluation, world.rank, batches, idOf,
                   prefetch.get(), readingOf(job.evaluation));
  for (std::int64_t index = 0; index < batches && !signal; ++index) {
    if (loader)
      takeInputs(*loader);
    issueBatch(index + 1);
    finishStreams();
    visit(index, std::min(batch, samples - index * batch));
    signal = agreeOnSignal();
  }
}

std::vector<float> RankRun::tileValues(const Tensor &tensor) {
  std::vector<float> values(tileOf(program, tensor, world.rank).elements());
  device->copyOut(values.data(), arena.data() + tensor.offsets[rank.rankClass],
                  values.size() * sizeof(float));
  return values;
}

double RankRun::gradientNorm() {
  // Each element once, whatever it is cut into and however often it is held.
  double sum = 0;
  for (const Tensor &gradient : program.gradients)
    if (ownsTile(program, gradient, world.rank))
      for (float value : tileValues(gradient))
        sum += double(value) * value;
  RankLog::Doing doing(log, Activity::ranks);
  world.sum(&sum, 1);
  return std::sqrt(sum);
}

void RankRun::evaluate() {
  // Sums over the samples that count: losses, hits, positions.
  double sums[3] = {0, 0, 0};
  auto add = [&](const Tensor &tensor, std::int64_t counting, double &sum,
                 double *positions) {
    if (!ownsTile(program, tensor, world.rank))
      return;
    Tile tile = tileOf(program, tensor, world.rank);
    std::vector<float> values = tileValues(tensor);
    if (values.empty())
      return;
    std::int64_t perSample = tile.elements() / tile.size[0];
    std::int64_t rows =
        std::clamp<std::int64_t>(counting - tile.start[0], 0, tile.size[0]);
    for (std::int64_t i = 0; i < rows * perSample; ++i)
      sum += values[i];
    if (positions)
      *positions += double(rows * perSample);
  };
  forEvaluationBatches(
      [&](std::int64_t number) { issue("eval", number, &RankProgram::eval); },
      [&](std::int64_t, std::int64_t counting) {
        add(*program.evalLoss, counting, sums[0],
            program.evalWeights ? nullptr : &sums[2]);
        if (program.evalWeights)
          add(*program.evalWeights, counting, sums[2], nullptr);
        if (program.evalCorrect)
          add(*program.evalCorrect, counting, sums[1], nullptr);
      });
  if (signal)
    return;
  RankLog::Doing doing(log, Activity::ranks);
  world.sum(sums, 3);
  if (!first())
    return;
  sums[2] -= double(evaluationLabels.ignored());
  if (sums[2] == 0)
    std::fprintf(stderr,
                 "warning: all labels of %s are ignored; it has no mean loss\n",
                 job.evaluation.name.c_str());
  double loss = sums[0] / sums[2], accuracy = sums[1] / sums[2];
  metrics->evaluation(stepsDone, loss, accuracy,
                      program.evalCorrect.has_value(), job.evaluation.samples);
  if (!talks())
    return;
  std::printf("evaluation          loss %.6g", loss);
  if (program.evalCorrect)
    std::printf(", accuracy %.2f %%", 100 * accuracy);
  std::printf(" on %lld samples of %s\n",
              static_cast<long long>(job.evaluation.samples),
              job.evaluation.name.c_str());
  std::fflush(stdout);
}

void RankRun::predict() {
  const std::string &target = job.options.predict;
  std::vector<std::unique_ptr<NpyWriter>> writers;
  if (first()) {
    bool oneFile =
        target.size() > 4 && target.compare(target.size() - 4, 4, ".npy") == 0;
    if (!oneFile)
      makeFolder(target);
    for (const Tensor &tensor : program.predictions) {
      Dims dims = tensor.dims;
      dims[0] = job.evaluation.samples;
      writers.push_back(std::make_unique<NpyWriter>(
          oneFile ? target : joinPath(target, fileNameOf(tensor.name) + ".npy"),
          tensor.type, dims));
    }
  }
  forEvaluationBatches(
      [&](std::int64_t number) {
        issue("predict", number, &RankProgram::predict);
      },
      [&](std::int64_t, std::int64_t counting) {
        for (std::size_t i = 0; i < program.predictions.size(); ++i) {
          RankLog::Doing doing(log, Activity::ranks);
          std::vector<std::byte> whole = gatherTensor(
              program, program.predictions[i], world, *device, arena.data());
          if (first())
            writers[i]->append(whole.data(),
                               whole.size() / program.inputBatch() * counting);
        }
      });
  if (signal || !first())
    return;
  for (auto &writer : writers)
    writer->commit();
  if (talks())
    std::printf("predictions         %lld samples written to '%s'\n",
                static_cast<long long>(job.evaluation.samples), target.c_str());
}

void RankRun::checkReplicas() {
  RankLog::Doing doing(log, Activity::ranks);
  gatherOwned();
  std::vector<const Tensor *> tensors;
  for (const Variable &variable : program.variables)
    tensors.push_back(&variable.tensor);
  if (const Tensor *differing =
          findDifferingCopy(program, tensors, world, *device, arena.data()))
    throw AgreedError("'" + differing->name +
                      "' differs between ranks that should hold equal copies; "
                      "this is a fault of the program, not of the data");
  if (talks())
    std::printf("replicas            equal on all ranks, %zu variables\n",
                tensors.size());
}

void RankRun::save() {
  RankLog::Doing doing(log, Activity::files);
  std::vector<const Tensor *> tensors;
  for (const Variable &variable : program.variables)
    if (variable.role == Role::parameter || variable.role == Role::state)
      tensors.push_back(&variable.tensor);
  std::string path = joinPath(job.options.save, "parameters.safetensors");
  if (first())
    makeFolder(job.options.save);
  saveTensors(program, tensors, "", path, world, *device, arena.data());
  if (talks())
    std::printf("parameters          written to '%s'\n", path.c_str());
}
