//===- TrainingLoop.cpp - The steps of a run ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/TrainingLoop.h"

#include "base/Clock.h"
#include "base/Replicas.h"
#include "base/Signals.h"

#include <algorithm>
#include <cmath>
#include <sstream>

using namespace partita;

/// Snapshots between checkpoints take at most this share of the time, and are
/// at least so many seconds apart.
static constexpr double kSnapshotShare = 0.01, kSnapshotSeconds = 0.5;
/// A snapshot is a barrier, which gossip is there to avoid.
static constexpr double kGossipSnapshotSeconds = 10;

TrainingLoop::TrainingLoop(RankRun &run, const StepPlan &plan)
    : run(run), program(run.program), options(run.job.options), plan(plan),
      rank(run.rank), state(run.state), microSteps(program, rank.index),
      progress(!run.talks(), /*rewrites=*/run.job.oneProcess, plan),
      earlierSeconds(state.seconds) {}

void TrainingLoop::train() {
  if (run.talks() && plan.samples % plan.batch != 0)
    std::printf("each epoch leaves out %lld of %lld samples, which do not fill "
                "a batch\n",
                static_cast<long long>(plan.samples % plan.batch),
                static_cast<long long>(plan.samples));
  if (run.talks() && plan.first > 0 && plan.first == plan.last)
    std::printf("note: no step is left; --steps and --epochs count from the "
                "start of the whole run\n");
  prepareReadback();
  takeSnapshot();
  settle();
  run.parts.traffic.restart();
  double waitedBefore = waitedSeconds();
  start = lastCheckpoint = Clock::now();
  closing = {};
  while (state.step < plan.last && !run.signal) {
    Clock::time_point stepStart = Clock::now();
    run.log.beginStep(state.step + 1);
    double waited = waitedSeconds();
    std::int64_t number = state.step + 1;
    Results results =
        step(run.readback && number < plan.last &&
             !pausesAfter(number, run.vote.result()) && !dumpsAfter(number));
    double computed = secondsSince(stepStart) - (waitedSeconds() - waited);
    Wish agreed = report(results, stepStart);
    double stepSeconds = secondsSince(stepStart);
    balance.addStep(stepSeconds, computed);
    pause(agreed);
    if (run.backgroundVote)
      run.backgroundVote->cast(wish(stepSeconds));
    else
      run.vote.cast(wish(stepSeconds));
  }
  run.log.beginStep(0);
  dropLoader();
  settle();
  if (fault)
    fail();
  if (snapshotState.step != state.step)
    takeSnapshot();
  closing.seconds = secondsSince(start);
  closing.steps = state.step - plan.first;
  progress.finish();
  if (run.signal && run.talks())
    std::printf("stopped by signal %d after step %lld\n", run.signal,
                static_cast<long long>(state.step));
  checkBalance();
  if (!run.signal)
    run.measureConsensus();
  run.reportTraining(closing, waitedSeconds() - waitedBefore);
}

double TrainingLoop::waitedSeconds() const {
  return rank.compute.waitedSeconds() + run.waited +
         (loader ? loader->waitedSeconds() : 0);
}

void TrainingLoop::checkBalance() {
  RankLog::Doing doing(run.log, Activity::ranks);
  closing.loads = balance.gather(program, run.world);
  std::string verdict = balance.verdict(closing.loads);
  if (verdict.empty() || !run.talks() || std::exchange(warnedOfImbalance, true))
    return;
  progress.finish();
  std::string advice =
      options.metrics.empty()
          ? "run with --metrics FILE, and give partita train or compile "
            "--speeds FILE"
          : "once this run has ended or was stopped, give partita train or "
            "compile --speeds " +
                options.metrics;
  std::fprintf(stderr,
               "warning: %s. To plan for them, %s; checkpoints stay valid\n",
               verdict.c_str(), advice.c_str());
}

//===----------------------------------------------------------------------===//
// One step
//===----------------------------------------------------------------------===//

void TrainingLoop::prepareReadback() {
  // Adam's next step must know whether loss scaling has skipped this one.
  bool needsResults = program.unscale || computesNorm();
  // These wait for the streams, or count on their being idle between steps.
  bool needsBorders = program.accumulation || program.gossip || run.checks ||
                      !options.trace.empty();
  if (!run.job.backend.makeReadback || needsResults || needsBorders)
    return;
  std::vector<DeviceRange> ranges = {
      {rank.badGradientNote, sizeof(*rank.badGradientNote)}};
  auto add = [&](const Tensor &number) {
    ranges.push_back(
        {rank.arena + number.offsets[rank.rankClass], sizeof(float)});
  };
  if (!run.serves())
    add(program.loss);
  if (!run.serves() && program.gradientNorm)
    add(*program.gradientNorm);
  run.readback = run.job.backend.makeReadback(rank.compute, ranges);
}

TrainingLoop::Results TrainingLoop::step(bool issuesNext) {
  while (openSteps < 1 + issuesNext)
    issueStep();
  Results results = awaitStep();
  --openSteps;
  run.log.stepDone(++state.step);
  state.updates += unscale != 0;
  state.position = plan.positionAfter(state.step);
  state.seconds = earlierSeconds + secondsSince(start);
  if (!std::isfinite(results.loss))
    fault.note(state.step, Fault::loss,
               std::isnan(results.loss) ? "not a number" : "infinite");
  return results;
}

void TrainingLoop::issueStep() {
  std::int64_t before = state.step + openSteps;
  rank.lr =
      static_cast<float>(options.schedule.rate(options.lr, before, plan.last));
  rank.stepIndex = before + 1;
  rank.updateIndex = state.updates + openSteps + 1;
  weighLabels();
  issueMicroSteps();
  if (run.readback)
    run.readback->request(/*awaitsComm=*/!program.overlapsSteps);
  ++openSteps;
}

TrainingLoop::Results TrainingLoop::awaitStep() {
  Results results;
  if (run.readback) {
    RankLog::Doing doing(run.log, Activity::device);
    unsigned long long note = 0;
    run.readback->collect({&note, &results.loss, &results.gradientNorm});
    noteGradient(run.guard.decode(note));
    return results;
  }
  if (program.overlapsSteps && microSteps.count() == 1)
    run.finishCompute();
  else
    run.finishStreams();
  if (program.unscale)
    unscale = run.numberOf(*program.unscale);
  if (!run.serves())
    results.loss = run.numberOf(program.loss);
  if (!run.serves() && program.gradientNorm)
    results.gradientNorm = run.numberOf(*program.gradientNorm);
  noteGradient(run.guard.first());
  return results;
}

void TrainingLoop::weighLabels() {
  double share =
      run.trainingLabels.countedShare(plan.batch, [&](std::int64_t place) {
        return plan.sampleAfter(rank.stepIndex - 1, place) % plan.samples;
      });
  rank.labelWeight = share > 0 ? static_cast<float>(1 / share) : 1.0f;
  if (share > 0 || !run.first() || std::exchange(warnedOfIgnoredBatch, true))
    return;
  progress.finish();
  std::fprintf(stderr,
               "warning: all labels of step %lld are ignored; such steps have "
               "loss 0 and gradients 0\n",
               static_cast<long long>(rank.stepIndex));
}

void TrainingLoop::takeInputs() {
  if (!loader) {
    std::int64_t perStep = microSteps.count();
    auto idOf = [this, perStep, done = rank.stepIndex - 1](std::int64_t index,
                                                           std::int64_t place) {
      // Inputs that only predictions read may have rows outside the batch.
      place = std::clamp<std::int64_t>(
          place + microSteps.firstSample(index % perStep), 0, plan.batch - 1);
      return plan.sampleAfter(done + index / perStep, place);
    };
    loader = std::make_unique<Loader>(
        program, run.job.training, rank.index,
        std::min(plan.last - rank.stepIndex + 1, INT64_MAX / perStep) * perStep,
        idOf, run.prefetch.get(), run.readingOf(run.job.training), perStep);
  }
  try {
    run.takeInputs(*loader);
  } catch (const JobEnded &) {
    throw;
  } catch (const Error &error) {
    // The others wait for this rank in the step, so it takes part, on zeros.
    fault.note(rank.stepIndex, Fault::file, error.what());
    if (run.readback)
      run.finishStreams();
    for (DeviceRange input : run.inputRanges())
      rank.device.copyIn(input.data, std::vector<std::byte>(input.bytes).data(),
                         input.bytes);
  }
}

void TrainingLoop::issueMicroSteps() {
  for (std::int64_t i = 0; i < microSteps.count(); ++i) {
    // Also before the first: a rank that kept its vote queued during a long
    // micro-step would hold up the ranks with shorter ones.
    if (program.accumulation)
      run.finishStreams();
    if (!run.serves() && !fault)
      takeInputs();
    rank.microStep = i;
    rank.firstSample = microSteps.firstSample(i);
    bool isLast = i + 1 == microSteps.count();
    auto work = [&] {
      run.issue(isLast ? "step" : "accumulate", rank.stepIndex,
                isLast ? &RankProgram::step : &RankProgram::accumulate);
    };
    rank.device.selectVariant(
        isLast ? (rank.stepIndex - 1) % mixingPeriod(program) : 0);
    // A device keeps the graphs of the function which runs most often. NCCL
    // wants a call captured on all its ranks or on none, so the program decides
    // which that is, not the trips of this rank.
    if (run.usesGraphs && (!isLast || !program.accumulation))
      rank.device.repeat(work);
    else
      work();
  }
  rank.firstSample = 0;
}

void TrainingLoop::dropLoader() {
  if (loader)
    run.waited += loader->waitedSeconds();
  loader.reset();
}

void TrainingLoop::noteGradient(const std::optional<BadGradient> &bad) {
  if (bad)
    fault.note(bad->step, Fault::gradient, bad->tensor);
}

bool TrainingLoop::dumpsAfter(std::int64_t step) const {
  return step == plan.first + 1 && !options.dumpStep.empty();
}

bool TrainingLoop::computesNorm() const {
  // What a step computes under gossip is the norm of one replica.
  return options.gradientNorm && (!program.gradientNorm || program.gossip);
}

std::optional<double> TrainingLoop::inspectGradients() {
  bool dumps = dumpsAfter(state.step), addsNorm = computesNorm();
  if (!dumps && !addsNorm)
    return std::nullopt;
  run.finishStreams();
  run.gatherOwned();
  std::optional<double> norm;
  auto inspect = [&](float factor) {
    if (dumps)
      saveGradients(program, factor, options.dumpStep, run.world, rank.device,
                    rank.arena);
    if (addsNorm)
      norm = run.gradientNorm() * factor;
  };
  // A replica's arenas have its term of the sum over the global batch.
  if (run.average)
    run.average->withGradients(unscale * float(countReplicas(program)),
                               [&] { inspect(1); });
  else
    inspect(unscale);
  return norm;
}

StepVote::Wish TrainingLoop::report(Results results,
                                    Clock::time_point stepStart) {
  std::optional<double> norm = inspectGradients();
  bool reports = run.first() && fault.step >= state.step;
  if (reports && program.lossScale)
    tellScale(run.numberOf(*program.lossScale));
  Metrics::Step line{
      state.step,
      plan.positionAfter(state.step - 1).epoch + 1,
      results.loss,
      options.schedule.rate(options.lr, state.step - 1, plan.last),
      state.seconds,
      double(plan.batch) / secondsSince(stepStart),
      norm,
      lossScale};
  if (!run.backgroundVote) {
    if (reports && program.gradientNorm)
      line.gradientNorm = results.gradientNorm;
    if (reports)
      writeLine(line);
    return run.vote.takeResult();
  }
  if (run.first())
    openLines.push_back(line);
  Wish agreed = run.backgroundVote->endStep(
      state.step,
      {results.loss, results.gradientNorm, double(fault.step <= state.step)});
  writeSummedLines();
  return agreed;
}

void TrainingLoop::writeLine(const Metrics::Step &line) {
  try {
    run.metrics->step(line);
  } catch (const Error &error) {
    fault.note(state.step + 1, Fault::file, error.what());
  }
  if (!fault && !isPastFault)
    progress.step(line.step, line.loss, line.seconds - earlierSeconds);
}

void TrainingLoop::writeSummedLines() {
  while (auto sums = run.backgroundVote->takeSums()) {
    if (!run.first())
      continue;
    Metrics::Step line = openLines.front();
    openLines.pop_front();
    // Replicas have equally many ranks, which agree on these.
    line.loss = sums->loss * countReplicas(program) / program.workers();
    if (program.gradientNorm && !line.gradientNorm)
      line.gradientNorm = sums->gradientNorm / program.workers();
    if (!std::exchange(isPastFault, isPastFault || sums->faults > 0))
      writeLine(line);
  }
}

void TrainingLoop::tellScale(double scale) {
  if (std::exchange(lossScale, scale) == scale || !run.talks())
    return;
  progress.finish();
  if (program.gossip)
    std::printf("replica 0: ");
  if (unscale == 0)
    std::printf("step %lld skipped: gradients are too large for fp16; ",
                static_cast<long long>(state.step));
  std::printf("loss scale %g from step %lld on\n", scale,
              static_cast<long long>(state.step) + 1);
}

//===----------------------------------------------------------------------===//
// Between steps
//===----------------------------------------------------------------------===//

StepVote::Wish TrainingLoop::wish(double stepSeconds) const {
  if (fault || SignalWatch::pending())
    return Wish::stop;
  if (!run.first() || !run.saver || run.saver->isBusy())
    return Wish::goOn;
  // A wish takes effect one step later.
  if (!options.checkpoint.empty() && options.checkpointSteps == 0 &&
      secondsSince(lastCheckpoint) + stepSeconds >= options.checkpointSeconds)
    return Wish::checkpoint;
  double least = program.gossip ? kGossipSnapshotSeconds : kSnapshotSeconds;
  bool isStale = secondsSince(lastSnapshot) + stepSeconds >=
                 std::max(least, snapshotCost / kSnapshotShare);
  return isStale ? Wish::snapshot : Wish::goOn;
}

static bool isDue(std::int64_t step, std::int64_t every) {
  return every > 0 && step % every == 0;
}

bool TrainingLoop::evaluatesAfter(std::int64_t step) const {
  // The last checkpoint has to know whether its parameters are the best.
  return isDue(step, options.evalEvery) ||
         (step == plan.last && !options.keepBest.empty());
}

bool TrainingLoop::checkpointsAfter(std::int64_t step, Wish agreed) const {
  return step != plan.last &&
         (agreed == Wish::checkpoint || isDue(step, options.checkpointSteps));
}

bool TrainingLoop::pausesAfter(std::int64_t step, Wish agreed) const {
  // No vote precedes the first step.
  bool isFirst = run.saver && step == plan.first + 1;
  return agreed != Wish::goOn || isFirst || evaluatesAfter(step) ||
         checkpointsAfter(step, agreed);
}

void TrainingLoop::pause(Wish agreed) {
  if (!pausesAfter(state.step, agreed))
    return;
  Clock::time_point before = Clock::now();
  settle();
  if (fault)
    fail();
  double lostOverlap = secondsSince(before);
  takeSnapshot();
  snapshotCost += lostOverlap;
  if (balance.isDue())
    checkBalance();
  if (evaluatesAfter(state.step) && !run.signal) {
    dropLoader();
    progress.finish();
    run.evaluate();
    snapshotState = state;
  }
  if (checkpointsAfter(state.step, agreed) && !run.signal) {
    run.measureConsensus();
    run.saver->startCheckpoint(state);
    lastCheckpoint = Clock::now();
  }
}

void TrainingLoop::settle() {
  run.finishStreams();
  noteGradient(run.guard.first());
  if (run.backgroundVote) {
    RankLog::Doing doing(run.log, Activity::ranks);
    Clock::time_point before = Clock::now();
    run.backgroundVote->drain();
    run.waited += secondsSince(before);
    writeSummedLines();
  }
  run.signal = run.agreeOnSignal();
  RankLog::Doing doing(run.log, Activity::ranks);
  fault.agree(run.world);
}

void TrainingLoop::takeSnapshot() {
  if (!run.saver)
    return;
  RankLog::Doing doing(run.log, Activity::files);
  Clock::time_point before = Clock::now();
  if (program.gossip) {
    std::vector<std::int64_t> &updates = state.updatesOfReplicas;
    updates.assign(countReplicas(program), 0);
    updates[replicaOf(program, rank.index)] = state.updates;
    run.world.maximum(updates.data(), int(updates.size()));
  }
  snapshotCost = run.saver->capture(state);
  snapshotState = state;
  lastSnapshot = Clock::now();
  ++closing.snapshots;
  closing.snapshotSeconds += secondsSince(before);
  run.waited += secondsSince(before);
}

void TrainingLoop::rollBack() {
  std::int64_t good = std::exchange(fault, {}).step - 1;
  state = snapshotState;
  if (state.step == good)
    return;
  dropLoader();
  run.guard.reset();
  {
    RankLog::Doing doing(run.log, Activity::files);
    run.saver->restore(rank);
  }
  while (state.step < good)
    step(/*issuesNext=*/false);
  settle();
  // As where the data has gone meanwhile.
  if (fault)
    state = snapshotState;
  else
    takeSnapshot();
}

void TrainingLoop::fail() {
  progress.finish();
  run.log.beginStep(0);
  const auto [file, loss, gradient] = fault.texts;
  std::ostringstream text;
  text << file;
  if (file.empty()) {
    std::string where =
        " at step " + std::to_string(fault.step) + " (epoch " +
        std::to_string(plan.positionAfter(fault.step - 1).epoch + 1) + ")";
    if (!loss.empty())
      text << "the loss is " << loss << where << ", expected a finite number; ";
    if (!gradient.empty() || loss.empty())
      text << (gradient.empty()
                   ? "a gradient"
                   : "the update or gradient of '" + gradient + "'")
           << " is not finite" << (loss.empty() ? where : "") << "; ";
    text << "try a smaller --lr (now " << options.lr
         << "), --warmup or --clip-norm";
    if (loss.empty())
      text << ", and look for a logarithm or division at 0 in the model";
  }
  // The line of a step that overflowed shows it; one without data says nothing.
  if (run.first())
    run.metrics->rewind(file.empty() ? fault.step : fault.step - 1);
  if (run.saver) {
    rollBack();
    if (state.step > plan.first) {
      std::string faults = run.save();
      text << "; "
           << (faults.empty() ? "the state after step " +
                                    std::to_string(state.step) + " is saved"
                              : faults);
    }
  }
  throw AgreedError(text.str());
}
