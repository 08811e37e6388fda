//===- TrainingLoop.cpp - The steps of a run ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/loop/TrainingLoop.h"

#include "base/Clock.h"
#include "base/Signals.h"
#include "io/TrainingNotes.h"

#include <algorithm>
#include <cmath>
#include <cstring>
#include <sstream>

using namespace partita;

namespace {

class TrainingLoop {
public:
  TrainingLoop(RankContext &run, const Callbacks &callbacks);

  void train();

private:
  using Clock = std::chrono::steady_clock;

  StepControl controlAfter(std::int64_t step, StopRequest agreed) const;
  StopRequest request(double stepSeconds) const;
  /// Returns true if the step after the next may be issued along with it.
  bool mayIssueAhead() const;
  StepResult step(bool issuesAhead);
  void endStep(StepResult &result);
  void issueStep();
  void awaitStep(StepResult &result);
  /// Returns the mean weight of the labels of the step that is issued next.
  double meanLabelWeight();
  void weighLabels();
  /// Gives the callbacks the figures that have become known.
  void logFigures();
  /// Waits for the streams and for all ranks, which agree on faults and
  /// signals.
  void stopAllRanks();
  /// Does the same, and ends the run if there is a fault.
  void settle();
  void pause(const StepControl &due);
  void noteGradient(const std::optional<BadGradient> &bad);
  void noteViolation(unsigned long long note);

  RankContext &run;
  const Callbacks &callbacks;
  const Program &program;
  const Options &options;
  const StepPlan &plan;
  Vote &vote;
  Rank &rank;
  RunState &state;
  /// A figure of each step, and where a StepResult has it.
  struct Number {
    const Tensor &tensor;
    float &place;
  };
  /// Returns the figures that this rank has. Program::unscale is the last.
  std::vector<Number> numbersOf(std::size_t entry, StepResult &result) const;
  /// For each entry, this has the variables of its logged scalars.
  std::vector<std::vector<const Tensor *>> scalars;
  /// The steps that are open belong to one entry. This is null unless steps are
  /// issued ahead.
  Readback *readback() const {
    return run.readbacks.empty() ? nullptr
                                 : run.readbacks[run.steps->entry()].get();
  }

  int &openSteps = run.openSteps;
  bool warnedOfIgnoredBatch = false;
  Clock::time_point start;
  /// Earlier processes of the run have trained for this long.
  const double earlierSeconds = state.seconds;
};

} // namespace

void partita::runTrainingLoop(RankContext &run, const Callbacks &callbacks) {
  TrainingLoop(run, callbacks).train();
}

void TrainingLoop::train() {
  notify(callbacks, &Callback::onTrainBegin);
  stopAllRanks();
  if (state.owesEvaluation || state.owesInspection) {
    StepControl owed;
    owed.evaluates = state.owesEvaluation && options.evaluates();
    pause(owed);
  }
  run.parts.traffic.restart();
  run.closing = {};
  double waitedBefore = run.waitedSeconds();
  start = Clock::now();
  while (state.step < plan.last && !run.signal && !run.stopsEarly() &&
         !run.isEndedByCaller()) {
    run.log.beginStep(state.step + 1);
    StepResult result = step(mayIssueAhead());
    StopRequest agreed =
        vote.endStep(state.step, {result.loss, result.gradientNorm,
                                  double(run.fault.step <= state.step)});
    endStep(result);
    logFigures();
    double stepSeconds = secondsSince(result.start);
    if (StepControl due = controlAfter(state.step, agreed); due.pauses) {
      settle();
      pause(due);
    }
    vote.cast(request(stepSeconds));
  }
  run.log.beginStep(0);
  run.steps->dropLoader();
  settle();
  run.closing.seconds = secondsSince(start);
  run.closing.waitedSeconds = run.waitedSeconds() - waitedBefore;
  notify(callbacks, &Callback::onTrainEnd);
}

void TrainingLoop::endStep(StepResult &result) {
  // The step counts even if a site is lost now, so all callbacks must hear of
  // it.
  bool isLost = false;
  for (const std::unique_ptr<Callback> &callback : callbacks)
    try {
      callback->onStepEnd(result);
    } catch (const SitesLost &) {
      isLost = true;
    }
  if (isLost)
    throw SitesLost();
}

void TrainingLoop::pause(const StepControl &due) {
  notify(callbacks, &Callback::onPause, due);
  if (run.isEndedByCaller() && !run.hasCallerFailed)
    notify(callbacks, &Callback::onEndedByCaller);
  // No further step may change the state for which the caller has failed.
  if (run.hasCallerFailed)
    settle();
}

StepControl TrainingLoop::controlAfter(std::int64_t step,
                                       StopRequest agreed) const {
  StepControl due{agreed};
  notify(callbacks, &Callback::control, step, due);
  due.pauses |= agreed != StopRequest::none || due.evaluates || due.saves;
  return due;
}

StopRequest TrainingLoop::request(double stepSeconds) const {
  if (run.fault || SignalWatch::pending())
    return StopRequest::end;
  StopRequest most = StopRequest::none;
  for (const std::unique_ptr<Callback> &callback : callbacks)
    most = std::max(most, callback->request(stepSeconds));
  return most;
}

//===----------------------------------------------------------------------===//
// One step
//===----------------------------------------------------------------------===//

TrainingLoop::TrainingLoop(RankContext &run, const Callbacks &callbacks)
    : run(run), callbacks(callbacks), program(run.program),
      options(run.job.options), plan(*run.job.plan), vote(*run.sync->vote),
      rank(run.rank), state(run.state) {
  if (countsLabelsPerStep(program, run.job.training))
    run.labelSums.emplace(program, run.world, rank.device, plan.last);
  const Entries &entries = run.job.entries;
  scalars.resize(entries.size());
  for (const std::size_t entry : entries.select(/*forTraining=*/true))
    for (const Tensor *each : variablesOf(entries[entry], {Role::metric}))
      if (run.isFirst() && each->name.starts_with(kStepScalarPrefix))
        scalars[entry].push_back(each);
  // Updates that count their steps must be told whether loss scaling has
  // skipped the last one, and compared collectives wait for the streams.
  bool mustWait =
      (program.unscale && !program.followsSkippedSteps) || run.checks;
  for (const std::unique_ptr<Callback> &callback : callbacks)
    mustWait |= callback->needsIdleStreams();
  if (mustWait || !run.job.backend.makeReadback)
    return;
  run.readbacks.resize(entries.size());
  for (const std::size_t entry : entries.select(/*forTraining=*/true)) {
    std::vector<DeviceRange> ranges = {
        {rank.badGradientNote, sizeof(*rank.badGradientNote)}};
    if (rank.violationNote)
      ranges.push_back({rank.violationNote, sizeof(*rank.violationNote)});
    const int rankClass = entries[entry].classOfRank[rank.index];
    StepResult unused;
    for (const Number &number : numbersOf(entry, unused))
      ranges.push_back(
          {rank.arena + number.tensor.offsets[rankClass], sizeof(float)});
    run.readbacks[entry] = run.job.backend.makeReadback(rank.compute, ranges);
  }
}

std::vector<TrainingLoop::Number>
TrainingLoop::numbersOf(std::size_t index, StepResult &result) const {
  const Program &entry = run.job.entries[index];
  std::vector<Number> numbers;
  for (const Tensor *each : scalars[index])
    numbers.push_back(
        {*each,
         result.scalars[each->name.substr(std::strlen(kStepScalarPrefix))]});
  if (hasTile(entry, entry.loss, rank.index)) {
    numbers.push_back({entry.loss, result.loss});
    if (entry.gradientNorm)
      numbers.push_back({*entry.gradientNorm, result.gradientNorm});
    if (entry.lossScale)
      numbers.push_back({*entry.lossScale, result.nextLossScale});
  }
  if (entry.unscale)
    numbers.push_back({*entry.unscale, result.unscale});
  return numbers;
}

bool TrainingLoop::mayIssueAhead() const {
  if (run.readbacks.empty() || state.step + 1 == plan.last)
    return false;
  StepControl due = controlAfter(state.step + 1, vote.peek(state.step + 1));
  return !due.pauses && !due.inspects &&
         run.steps->entryOf(state.step + 1) ==
             run.steps->entryOf(state.step + 2);
}

StepResult TrainingLoop::step(bool issuesAhead) {
  StepResult result;
  result.start = Clock::now();
  double waited = run.waitedSeconds();
  while (openSteps < 1 + issuesAhead)
    issueStep();
  result.entry = run.steps->entry();
  awaitStep(result);
  --openSteps;
  run.log.stepDone(++state.step);
  run.job.faults.noteStep(run.world.rank);
  state.updates += result.unscale != 0;
  plan.advance(state);
  state.seconds = earlierSeconds + secondsSince(start);
  if (!std::isfinite(result.loss))
    run.fault.note(state.step, Fault::loss,
                   std::isnan(result.loss) ? "not a number" : "infinite");
  result.computeSeconds =
      secondsSince(result.start) - (run.waitedSeconds() - waited);
  return result;
}

void TrainingLoop::issueStep() {
  std::int64_t before = state.step + openSteps;
  rank.scheduleRow = run.scheduleAfter(before);
  rank.lr = static_cast<float>(rank.scheduleRow["lr"]);
  rank.stepIndex = before + 1;
  run.steps->selectForStep();
  rank.updateIndex = state.updates + openSteps + 1;
  rank.openUnscale =
      program.unscale && openSteps > 0
          ? static_cast<const float *>(readback()->latestOnDevice())
          : nullptr;
  ++openSteps;
  weighLabels();
  if (std::optional<CausedError> error = run.steps->issueStep())
    run.fault.note(rank.stepIndex, *error);
  if (readback())
    readback()->request(/*awaitsComm=*/!run.current().overlapsSteps);
}

void TrainingLoop::awaitStep(StepResult &result) {
  const std::vector<Number> numbers = numbersOf(result.entry, result);
  if (readback()) {
    RankLog::Doing doing(run.log, Activity::device);
    unsigned long long note = 0, violation = Violation::kNoNote;
    std::vector<void *> places = {&note};
    if (rank.violationNote)
      places.push_back(&violation);
    for (const Number &number : numbers)
      places.push_back(&number.place);
    readback()->collect(places);
    noteViolation(violation);
    return noteGradient(run.guard.decode(note));
  }
  run.steps->awaitStep();
  for (const Number &number : numbers)
    number.place = run.numberOf(number.tensor);
  noteViolation(run.assumptions.read());
  noteGradient(run.guard.first());
}

double TrainingLoop::meanLabelWeight() {
  if (!ignorableLabels(program))
    return 1;
  if (!run.labelSums) {
    const std::int64_t rows = plan.shapeAfter(rank.stepIndex - 1).rows;
    const double share =
        run.trainingLabels.countedShare(rows, [&](std::int64_t place) {
          return plan.sampleAfter(rank.stepIndex - 1, place) % plan.samples;
        });
    // The rows that fill up a short batch weigh nothing.
    return share * (double(rows) / double(run.current().globalBatch));
  }
  // Without a thread of its own, or an MPI for several, the comm stream cannot
  // work beside this.
  if (program.workers() > 1 && rank.index < program.workers() &&
      (!run.job.overlaps || !run.job.beacons[rank.index]))
    run.steps->finishStreams();
  // Waiting for the loader is not waiting for ranks.
  run.steps->tallyLabels(
      std::min(rank.stepIndex + stepsCountedAhead(program), plan.last));
  double mean = 1;
  run.waitFor(Activity::ranks, [&] {
    mean = run.labelSums->meanWeight(rank.stepIndex, [this](std::int64_t step) {
      return run.steps->tallyLabels(step);
    });
  });
  return mean;
}

void TrainingLoop::weighLabels() {
  double share = meanLabelWeight();
  rank.labelWeight = labelWeightFor(share);
  if (share > 0 || !run.isLoggingRank() ||
      std::exchange(warnedOfIgnoredBatch, true))
    return;
  run.progress->finish();
  std::printf("note: all labels of step %lld are ignored; such steps have "
              "loss 0 and gradients 0\n",
              static_cast<long long>(rank.stepIndex));
}

void TrainingLoop::noteViolation(unsigned long long note) {
  if (note == Violation::kNoNote)
    return;
  Violation violation = Violation::decode(note);
  const std::size_t entry = run.steps->entryOf(violation.step);
  auto idAt = [&](std::int64_t place) {
    return plan.sampleAfter(violation.step - 1, place);
  };
  run.fault.note(
      violation.step, Fault::assumption,
      run.assumptions.describe(run.job.entries[entry], violation,
                               *run.job.training.partFor(entry), idAt,
                               "at step " + std::to_string(violation.step)));
}

void TrainingLoop::noteGradient(const std::optional<BadGradient> &bad) {
  if (bad)
    run.fault.note(bad->step, Fault::gradient, bad->tensor);
}

//===----------------------------------------------------------------------===//
// Between steps
//===----------------------------------------------------------------------===//

void TrainingLoop::logFigures() {
  while (std::optional<StepFigures> figures = vote.takeFigures())
    notify(callbacks, &Callback::onLog, *figures);
}

void TrainingLoop::stopAllRanks() {
  run.steps->finishStreams();
  noteGradient(run.guard.first());
  run.waitFor(Activity::ranks, [this] { vote.drain(); });
  // A line that cannot be written is a fault, too.
  logFigures();
  run.agree();
}

static std::string describeFault(const Fault &fault, const StepPlan &plan,
                                 double lr) {
  const auto &[file, assumption, loss, gradient] = fault.texts;
  if (!file.empty())
    return file;
  if (!assumption.empty())
    return assumption;
  std::ostringstream text;
  std::string where =
      " at step " + std::to_string(fault.step) + " (epoch " +
      std::to_string(plan.positionAfter(fault.step - 1).epoch + 1) + ")";
  if (!loss.empty())
    text << "the loss is " << loss << where << ", expected a finite number; ";
  if (!gradient.empty() || loss.empty())
    text << (gradient.empty() ? "a gradient"
                              : "the update or gradient of '" + gradient + "'")
         << " is not finite" << (loss.empty() ? where : "") << "; ";
  text << "try a smaller --lr (now " << lr << "), --warmup or --clip-norm";
  if (loss.empty())
    text << ", and look for a logarithm or division at 0 in the model";
  return text.str();
}

void TrainingLoop::settle() {
  Clock::time_point before = Clock::now();
  stopAllRanks();
  if (!run.fault)
    return notify(callbacks, &Callback::onSettled, secondsSince(before));
  run.log.beginStep(0);
  Fault fault = std::exchange(run.fault, {});
  auto replay = [this](std::int64_t last) {
    while (state.step < last)
      step(/*issuesAhead=*/false);
    stopAllRanks();
  };
  std::string text = describeFault(
      fault, plan, options.schedule.table.empty() ? options.lr : rank.lr);
  for (const std::unique_ptr<Callback> &callback : callbacks)
    text += callback->onFault(fault, replay);
  throw AgreedError(text, fault.cause());
}
