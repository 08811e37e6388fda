//===- Logging.cpp - Progress, metrics and closing figures ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "base/Clock.h"
#include "base/HostShare.h"
#include "base/Routes.h"
#include "base/ServerGroups.h"
#include "device/stream/MemoryGauge.h"
#include "train/job/HostMemory.h"
#include "train/loop/Callback.h"

#include <algorithm>
#include <cstring>

using namespace partita;

namespace {

class Logging final : public Callback {
public:
  using Callback::Callback;

  void onRunBegin() override {
    if (run.isLoggingRank())
      greet();
  }

  void onTrainBegin() override;
  void onStepEnd(StepResult &result) override;
  void onLog(const StepFigures &figures) override;
  void onTrainEnd() override;
  void onSitesLost() override {
    run.sync->vote->drain();
    while (std::optional<StepFigures> figures = run.sync->vote->takeFigures())
      onLog(*figures);
  }
  std::string onFault(const Fault &fault, const Replay &) override;

private:
  void greet() const;
  void tellScale(double scale, bool wasSkipped);

  /// These lines and their batches wait for the figures of the whole job.
  std::deque<std::pair<Metrics::Step, BatchShape>> openLines;
  std::int64_t samples = 0;
  /// Each entry has run so many steps.
  std::vector<std::int64_t> steps =
      std::vector<std::int64_t>(run.job.entries.size());
  /// True once a step has been logged in which some rank had a fault.
  bool isPastFault = false;
  std::optional<double> lossScale;
  /// Earlier processes of the run have trained for this long.
  const double earlierSeconds = state.seconds;
};

} // namespace

void Logging::greet() const {
  std::string grid;
  for (const GridAxis &axis : program.grid) {
    grid += (grid.empty() ? "" : " x ") + axis.name + "=" +
            std::to_string(axis.size);
    if (!axis.on.empty())
      grid += " (pipeline " + rankList(axis.on) + ")";
  }
  if (!program.placement.empty())
    grid += ", " + std::to_string(program.placement.size()) + " stages";
  std::string channel =
      options.channel.empty() ? "" : ", backend " + options.channel;
  std::printf("%s: %d %s%s%s%s%s%s, %s each, %lld samples per step%s%s%s\n",
              program.name.c_str(), run.world.size,
              run.world.size == 1 ? "rank" : "ranks",
              run.world.size == 1  ? ""
              : run.job.oneProcess ? " as threads"
                                   : " as processes",
              channel.c_str(), rolesForGreeting(program).c_str(),
              grid.empty() ? "" : ", grid ", grid.c_str(),
              run.device->name().c_str(),
              static_cast<long long>(program.globalBatch),
              program.semantics.empty() ? "" : ", ", program.semantics.c_str(),
              run.steps->usesGraphs() ? ", steps are CUDA graphs" : "");
  if (run.steps->usesGraphs() && program.overlapsSteps)
    std::printf(
        "note: communication cannot reach from one graph into the next, "
        "as the plan assumes; compile with --overlap-steps off\n");
  if (usesNccl(program, options) && run.job.oneProcess)
    std::printf("note: NCCL is most reliable with a process for each GPU: "
                "mpirun -np %d --bind-to none\n",
                run.world.size);
  if (run.device->kind() == Device::Kind::cuda && coresOfProcess() == 1)
    std::printf("note: one core must launch kernels, read data and serve NCCL; "
                "use mpirun --bind-to none, or srun --cpus-per-task\n");
  if (!run.job.oneProcess && ranksByDevice(program).front() != 0)
    std::printf("note: the plan orders the devices, so rank 0 is not the first "
                "process; it reads checkpoints and writes outputs on %s\n",
                hostName().c_str());
  if (run.checks)
    std::printf("each collective is compared across ranks before it begins%s\n",
                !run.job.expected.empty()
                    ? ", and with the certificate"
                    : "; there is no certificate beside the program");
  const std::vector<std::string> &notes = run.job.training.notes;
  for (const std::string &note : notes)
    std::printf("note: %s\n", note.c_str());
  for (const std::string &note : run.job.evaluation.notes)
    if (std::find(notes.begin(), notes.end(), note) == notes.end())
      std::printf("note: %s\n", note.c_str());
  if (const auto &resumed = run.job.checkpoints.resumed)
    std::printf("resumed %s after step %lld\n",
                (resumed->index.isRescue ? "what the sites have saved"
                                         : "'" + resumed->path + "'")
                    .c_str(),
                static_cast<long long>(resumed->index.state.step));
  for (const std::string &note : run.job.resumption.notes)
    std::printf("note: %s\n", note.c_str());
  std::fflush(stdout);
}

/// Returns the length of a row of token ids, or 0 if no input has such rows.
static std::int64_t tokensOfSample(const Program &program) {
  for (const Input &input : program.inputs)
    if (!input.isLabel && input.limit > 0 && input.tensor.dims.size() == 2 &&
        input.tensor.type != DType::f32)
      return input.tensor.dims[1];
  return 0;
}

void Logging::onTrainBegin() {
  takenRoutes().reset();
  run.progress.emplace(!run.isLoggingRank(), /*rewrites=*/run.job.oneProcess,
                       *plan);
  if (const auto &outer = run.job.outerOptimizer;
      outer && run.isLoggingRank() && plan->first == 0) {
    std::printf("outer step          %lld rounds of %lld steps, with rate %g "
                "and momentum %g\n",
                static_cast<long long>(outer->rounds),
                static_cast<long long>(outer->period), outer->lr,
                outer->momentum);
    if (std::string advice = outer->judge(); !advice.empty())
      std::printf("note: %s\n", advice.c_str());
  }
  const DataSet &data = run.job.training;
  if (const std::int64_t rest = plan->leftOut();
      run.isLoggingRank() && rest > 0)
    std::printf("each epoch leaves out %lld of %lld samples, which do not fill "
                "a batch%s\n",
                static_cast<long long>(rest),
                static_cast<long long>(data.allSamples() - data.missingRows),
                plan->restRule == RestRule::keptIfCompiled
                    ? ", as the run began; a new run takes them"
                    : "");
  if (run.isLoggingRank() && plan->first > 0 && plan->first == plan->last)
    std::printf("note: no step is left%s; --steps and --epochs count from the "
                "start of the whole run\n",
                state.endedBefore > state.step
                    ? ", since a callback has ended the run"
                    : "");
  // Only the user's own --schedule-steps ends a schedule before its run.
  if (run.isLoggingRank() && options.lr > 0 && plan->first > 0 &&
      plan->first < plan->last &&
      options.schedule.rate(options.lr, plan->first, plan->last) == 0)
    std::printf("note: the schedule has reached the rate 0, so further steps "
                "learn nothing; raise --schedule-steps, or give --lr-schedule "
                "constant\n");
}

void Logging::onStepEnd(StepResult &result) {
  if (!run.isFirst())
    return;
  if (program.lossScale && run.fault.step >= state.step)
    tellScale(result.nextLossScale, result.unscale == 0);
  ++steps[result.entry];
  const std::int64_t batch = plan->shapeAfter(state.step - 1).rows;
  samples += batch;
  openLines.emplace_back(
      Metrics::Step{state.step, plan->positionAfter(state.step - 1).epoch + 1,
                    /*loss=*/0, run.scheduleAfter(state.step - 1)["lr"],
                    state.seconds, double(batch) / secondsSince(result.start),
                    result.hostNorm, lossScale, result.scalars},
      BatchShape{result.entry, batch});
}

void Logging::tellScale(double scale, bool wasSkipped) {
  if (std::exchange(lossScale, scale) == scale || !run.isLoggingRank())
    return;
  run.progress->finish();
  std::fputs(run.sync->traits.ofFirstReplica, stdout);
  if (wasSkipped)
    std::printf("step %lld skipped: gradients are too large for fp16; ",
                static_cast<long long>(state.step));
  std::printf("loss scale %g from step %lld on\n", scale,
              static_cast<long long>(state.step) + 1);
}

void Logging::onLog(const StepFigures &figures) {
  if (!run.isFirst())
    return;
  auto [line, batch] = openLines.front();
  openLines.pop_front();
  run.progress->count(batch.rows, tokensOfSample(run.job.entries[batch.entry]));
  if (isPastFault || run.fault.step < line.step)
    return;
  isPastFault = figures.faults > 0;
  line.loss = figures.loss;
  if (program.gradientNorm && !line.gradientNorm)
    line.gradientNorm = figures.gradientNorm;
  try {
    run.metrics->step(line);
  } catch (const Error &error) {
    run.fault.note(state.step + 1, Fault::file, error.what());
  }
  if (!run.fault && !isPastFault)
    run.progress->step(line.step, line.loss, line.seconds - earlierSeconds);
}

std::string Logging::onFault(const Fault &fault, const Replay &) {
  run.progress->finish();
  // The line of a step that overflowed shows it; one without data says nothing.
  bool isVoid = !fault.texts[Fault::file].empty() ||
                !fault.texts[Fault::assumption].empty();
  if (run.isFirst())
    run.metrics->rewind(isVoid ? fault.step - 1 : fault.step);
  return "";
}

/// Returns the sizes of the largest input in a whole step.
static Dims shapeOfStep(const Program &program) {
  Dims largest;
  for (const Input &input : program.inputs)
    if (largest.empty() || elementsOf(input.tensor.dims) > elementsOf(largest))
      largest = input.tensor.dims;
  if (!largest.empty())
    largest[0] = program.globalBatch;
  return largest;
}

void Logging::onTrainEnd() {
  run.progress->finish();
  if (run.signal && run.isLoggingRank() &&
      !run.job.findings.count("unbalanced"))
    std::printf("stopped by signal %d after step %lld\n", run.signal,
                static_cast<long long>(state.step));
  Metrics::Closing &closing = run.closing;
  double seconds = closing.seconds;
  struct Figures {
    double utilisation, peakRate, bytes, dataSeconds;
    std::int64_t plannedBytes, arenaBytes, residentBytes;
    RouteSet routes;
  };
  // getrusage would include the memory of this process's parent.
  std::int64_t peakMemory =
      kernelBytes("/proc/self/status", "VmHWM:").value_or(0);
  Figures mine{seconds > 0
                   ? std::clamp(1 - closing.waitedSeconds / seconds, 0.0, 1.0)
                   : 0,
               run.parts.traffic.peakRate(),
               double(run.parts.traffic.totalBytes() + run.mixedBytes),
               run.steps->dataSeconds(),
               run.job.entries.bytesOf(&Program::arenaBytes, run.rank.index),
               static_cast<std::int64_t>(run.arena.size()),
               peakMemory,
               takenRoutes()};
  RankLog::Doing doing(run.log, Activity::ranks);
  std::vector<std::vector<std::byte>> all =
      run.world.gather(&mine, sizeof(mine));
  if (!run.isFirst())
    return;
  closing.steps = state.step - plan->first;
  closing.samples += samples;
  std::string byEntry;
  for (std::size_t entry = 0; entry < steps.size(); ++entry) {
    const Program &own = run.job.entries[entry];
    if (const DataSet &data = run.job.training;
        (data.order || !data.others.empty()) && steps[entry] > 0)
      byEntry += (byEntry.empty() ? "" : ", ") + std::to_string(steps[entry]) +
                 " of " + toString(shapeOfStep(own));
  }
  if (!byEntry.empty() && run.isLoggingRank())
    std::printf("steps by shape      %s\n", byEntry.c_str());
  if (auto *gauge = dynamic_cast<MemoryGauge *>(run.device.get());
      gauge && closing.steps > 0)
    closing.outside = {gauge->contextBytes(),
                       run.steps->usedAfterFirstStep - mine.arenaBytes,
                       gauge->usedBytes() - mine.arenaBytes};
  closing.lowestUtilisation = 2;
  if (run.job.training.dataset)
    closing.dataAdvice = "; try more --workers, or cache what all epochs share";
  for (int index = 0; index < run.world.size; ++index) {
    Figures figures;
    std::memcpy(&figures, all[index].data(), sizeof(figures));
    closing.routes |= figures.routes;
    closing.bytesSent += figures.bytes;
    closing.dataSeconds = std::max(closing.dataSeconds, figures.dataSeconds);
    closing.peakRate = std::max(closing.peakRate, figures.peakRate);
    closing.plannedBytes = std::max(closing.plannedBytes, figures.plannedBytes);
    closing.arenaBytes = std::max(closing.arenaBytes, figures.arenaBytes);
    closing.hostArenaBytes =
        std::max(closing.hostArenaBytes, hostArenaBytesOf(program, index));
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
  run.metrics->closing(closing);
  if (run.isLoggingRank())
    printClosing(closing, run.job.oneProcess);
}

std::unique_ptr<Callback> partita::makeLogging(RankContext &run) {
  return std::make_unique<Logging>(run);
}
