//===- RankRun.cpp - One rank's run of a program --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/RankRun.h"

#include "base/Notes.h"
#include "text/Quantity.h"
#include "train/loop/TrainingLoop.h"
#include "train/start/KernelChoice.h"

#include <algorithm>

using namespace partita;

Callbacks partita::makeCallbacks(RankContext &run) {
  // Logging reports what those before it have measured, and a checkpoint
  // records the result of the evaluation at the same step.
  Callbacks callbacks;
  for (auto make : {makeLogitsCheck, makeModelTrial, makeGradientInspection,
                    makeMixing, makeBalance, makeTraceFile, makeReplicaChecks,
                    makeStepMetrics, makeEvaluation, makeLogging,
                    makeCallerInspection, makeReference, makeCheckpointing})
    callbacks.push_back(make(run));
  return callbacks;
}

/// Returns true if the device may keep the work of a step and repeat it.
static bool allowsGraphs(const RankContext &run) {
  const Options &options = run.job.options;
  // Traces tell of kernels one by one; compared collectives and those of the
  // host wait there.
  bool isHostAsked = !options.channel.empty() && options.channel != "nccl";
  // NCCL's manual warns that graphs may deadlock in a process with several
  // GPUs. And a graph ends before the next begins, unlike the steps that were
  // planned.
  bool isWanted = options.graphs.value_or(
      run.world.size == 1 ||
      (!run.job.oneProcess && !run.program.overlapsSteps));
  return options.trains() && run.device->kind() == Device::Kind::cuda &&
         isWanted && !isHostAsked && options.trace.empty() && !run.checks &&
         std::all_of(run.parts.communicators.begin(),
                     run.parts.communicators.end(),
                     [](const auto &group) { return group->fitsGraphs(); });
}

/// Returns true, with a note, if any rank could not pin its host arena.
static bool lacksPinnedMemory(RankContext &run) {
  if (!run.hostArena)
    return false;
  RankLog::Doing doing(run.log, Activity::ranks);
  const std::size_t unpinned = run.hostArena->unpinnedBytes();
  const std::string who = agreeOnText(
      run.world, unpinned > 0 ? run.program.nameOf(run.world.rank) +
                                    " cannot pin its last " +
                                    formatBytes(double(unpinned)) + " of " +
                                    formatBytes(double(run.hostArena->size()))
                              : "");
  if (!who.empty() && run.isFirst() && !isAvoided(Route::copiesPinned))
    noteFallback(
        Route::copiesPinned,
        who + " of host memory, as is usual under WSL; their copies "
              "go through small pinned buffers, which is slower, and steps "
              "are not CUDA graphs");
  return !who.empty();
}

/// Checks and counts the labels of all samples that this run will use.
static void scanLabels(RankContext &run) {
  const Job &job = run.job;
  auto scan = [&](LabelCounts &counts, const DataSet &data, std::int64_t places,
                  const LabelCounts::Order &order) {
    const Program &program = job.entries[data.entry];
    if (!job.options.ownData) {
      run.signal =
          counts.scan(program, data, places, order, run.world, run.log);
      return;
    }
    counts.scan(program, data, places, order,
                *job.backend.makeThreadWorlds(1, job.failure).front(), run.log);
    run.agree();
  };
  auto inFileOrder = [](std::int64_t place) { return place; };
  if (job.plan && !countsLabelsPerStep(run.program, job.training)) {
    const StepPlan &plan = *job.plan;
    auto inStepOrder = [&](std::int64_t place) {
      return plan.sampleAfter(plan.first + place / plan.batch,
                              place % plan.batch) %
             plan.samples;
    };
    // A short run does not wait for all labels of a large data set.
    if (std::int64_t steps = plan.last - plan.first; steps < plan.perEpoch)
      scan(run.trainingLabels, job.training, steps * plan.batch, inStepOrder);
    else
      scan(run.trainingLabels, job.training, plan.samples, inFileOrder);
  }
  // An evaluation that ranks its labels counts them itself.
  const DataSet &held = job.evaluation;
  const Program &evaluator = job.entries[held.entry];
  if (!job.options.evaluates() || run.signal || !ignorableLabels(evaluator) ||
      (evaluator.evalLabelRank && countsLabelsPerStep(evaluator, held)))
    return;
  if (!held.order) {
    LabelCounts counts;
    scan(counts, held, held.samples, inFileOrder);
    run.ignoredInEvaluation = counts.ignored();
    const Dims &labels = ignorableLabels(evaluator)->tensor.dims;
    if (!job.options.ownData && !run.signal &&
        counts.ignored() == held.samples * elementsOf(sampleDims(labels)))
      throw AgreedError("all labels of " + held.name +
                        " are ignored, so it has no mean loss; check them and "
                        "--ignore-index, or evaluate other data");
    return;
  }
  BatchOrder &order = *held.order;
  for (std::int64_t place = 0; place < order.places && !run.signal;
       place += order.stride) {
    const BatchShape shape = order.shapeAt(/*epoch=*/0, place);
    if (!shape.error.empty())
      throw CausedError(shape.error, shape.cause);
    LabelCounts counts;
    scan(counts, *held.partFor(shape.entry), shape.rows, [&](std::int64_t row) {
      return order.sampleAt(/*epoch=*/0, place, row);
    });
    run.ignoredInEvaluation += counts.ignored();
  }
}

void partita::runRank(RankContext &run, const Callbacks &callbacks,
                      const TargetChecks &checks) {
  const Job &job = run.job;
  for (Pipe *pipe : run.parts.pipes) {
    RankLog::Doing doing(run.log, Activity::comm);
    pipe->connect();
  }
  chooseKernels(run, checks);
  run.steps->prepare(run.world, !lacksPinnedMemory(run) && allowsGraphs(run));
  notify(callbacks, &Callback::onRunBegin);
  run.sync->begin();
  run.steps->refresh();
  if (job.options.selfCheck)
    return runSelfCheck(run, checks);
  scanLabels(run);
  if (job.plan)
    run.sync->check(job.training,
                    job.options.data.shuffle || job.training.batchRows > 0,
                    /*hasThreads=*/job.beacons[run.world.rank] != nullptr);
  // A start that is refused must leave the metrics of the run as they are.
  if (run.isFirst())
    run.metrics.emplace(job.options, run.state.step);
  try {
    if (job.plan)
      runTrainingLoop(run, callbacks);
    notify(callbacks, &Callback::onSave);
  } catch (const SitesLost &) {
    if (job.plan && run.openSteps == 0)
      notify(callbacks, &Callback::onSitesLost);
    throw;
  }
  notify(callbacks, &Callback::onRunEnd);
}
