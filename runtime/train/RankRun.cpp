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
#include "base/HostShare.h"
#include "base/Replicas.h"
#include "base/Signals.h"
#include "text/Quantity.h"
#include "train/Identity.h"
#include "train/TrainingLoop.h"

#include <algorithm>
#include <cmath>
#include <cstring>

using namespace partita;

using Clock = std::chrono::steady_clock;

static std::size_t bytesOfArena(const Program &program, int rank) {
  return static_cast<std::size_t>(
      program.arenaBytes[program.classOfRank[rank]]);
}

/// The most memory that this process has had, on the host. getrusage would
/// include that of its parent.
static std::int64_t residentBytes() {
  return kernelBytes("/proc/self/status", "VmHWM:").value_or(0);
}

void Job::describe() {
  const std::optional<Checkpoint> &resumed = checkpoints.resumed;
  ModelValues model(program, values);
  if (const WeightsFile *chosen = values.chosenFile())
    model.check(*chosen);
  const WeightsFile *stored =
      resumed ? checkpoints.reader->parameters.get() : nullptr;
  if (stored)
    model.check(*stored);
  if (!options.save.empty() || !options.keepBest.empty() || checkpoints.store)
    hostState =
        model.toSave(options.saveFrozen, stored, checkpoints.start().step);
  index = {checkpoints.start(),
           program.name,
           program.hyper.optimizer,
           program.globalBatch,
           training.samples,
           options.recipe,
           {},
           gossipPlanOf(program)};
  if (resumed || checkpoints.store)
    index.identity = identifyRun(program, options, model, training, evaluation);
  if (resumed)
    resumption = compareRuns(*resumed, index, options);
  for (const std::string &warning : resumption.warnings)
    std::fprintf(stderr, "warning: %s\n", warning.c_str());
}

void Job::rescue() {
  std::lock_guard<std::mutex> lock(saverMutex);
  if (saver)
    saver->rescue();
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
      rank(parts), guard(program, rank), vote(rank, world),
      state(job.checkpoints.start()) {
  compute->observeBy(&log, StreamRole::compute);
  comm->observeBy(&log, StreamRole::comm);
  log.check(checks.get());
  if (!job.options.trace.empty())
    log.trace(job.options.traceSteps);
  rank.seed = job.options.seed;
  rank.lr = static_cast<float>(job.options.lr);
  loadVariables(program, job.values, world.rank, *device, arena.data());
  emitted = program.make(rank);
  if (!serves())
    prefetch = device->makePrefetch(inputRanges());
  if (program.gossip) {
    backgroundVote =
        std::make_unique<BackgroundVote>(*device, world, job.failure);
    average = std::make_unique<ReplicaAverage>(program, rank, world, log);
  }
}

std::vector<DeviceRange> RankRun::inputRanges() {
  std::vector<DeviceRange> inputs;
  for (const Input &input : program.inputs)
    inputs.push_back(
        {arena.data() + input.tensor.offsets[rank.rankClass],
         static_cast<std::size_t>(
             tileOf(program, input.tensor, world.rank).elements()) *
             sizeOf(input.tensor.type)});
  return inputs;
}

RankRun::~RankRun() {
  log.check(nullptr);
  std::lock_guard<std::mutex> lock(job.saverMutex);
  if (job.saver == saver.get())
    job.saver = nullptr;
}

void RankRun::stop() noexcept {
  if (backgroundVote)
    backgroundVote->finish();
  comm->finish();
  compute->finish();
}

int RankRun::run() {
  // NCCL wants a call captured on all its ranks or on none.
  std::int64_t lacksGraphs = !job.options.trains() || !repeatsSteps();
  if (device->kind() == Device::Kind::cuda)
    world.maximum(&lacksGraphs, 1);
  usesGraphs = lacksGraphs == 0;
  if (first())
    metrics = std::make_unique<Metrics>(job.options, state.step);
  if (talks())
    greet();
  if (job.options.selfCheck) {
    selfCheck();
    return 0;
  }
  if (job.checkpoints.resumed)
    resume();
  scanLabels();
  std::int64_t begin = state.step;
  if (job.plan) {
    if (program.gossip)
      checkGossip();
    startSaver();
    TrainingLoop(*this, *job.plan).train();
  }
  // Before anything else can fail.
  if (std::string faults = save(); !faults.empty())
    throw AgreedError(faults);
  if (!job.options.trace.empty())
    writeTrace(std::min(state.step - begin, job.options.traceSteps));
  if (job.options.checkReplicas)
    checkReplicas();
  if (job.options.evaluates() && !signal && evaluatedStep != state.step)
    evaluate();
  if (!job.options.predict.empty() && !signal)
    withModel([this] { predict(); });
  return signal;
}

bool RankRun::repeatsSteps() const {
  // Each step of a period has a graph, which takes memory on the GPU.
  constexpr std::int64_t kMostGraphs = 256;
  if (mixingPeriod(program) > kMostGraphs)
    return false;
  // Traces tell of kernels one by one; compared collectives and those of the
  // host wait there.
  bool isHostAsked =
      !job.options.channel.empty() && job.options.channel != "nccl";
  // NCCL's manual warns that graphs may deadlock in a process with several
  // GPUs. And a graph ends before the next begins, unlike the steps that were
  // planned.
  bool isWanted = job.options.graphs.value_or(
      world.size == 1 || (!job.oneProcess && !program.overlapsSteps));
  return device->kind() == Device::Kind::cuda && isWanted && !isHostAsked &&
         job.options.trace.empty() && !checks &&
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
  if (usesGraphs && program.overlapsSteps)
    std::printf(
        "note: communication cannot reach from one graph into the next, "
        "as the plan assumes; compile with --overlap-steps off\n");
  if (usesNccl(program, job.options) && job.oneProcess)
    std::printf("note: NCCL is most reliable with a process for each GPU: "
                "mpirun -np %d --bind-to none\n",
                world.size);
  if (device->kind() == Device::Kind::cuda && coresOfProcess() == 1)
    std::printf("note: one core must launch kernels, read data and serve NCCL; "
                "use mpirun --bind-to none, or srun --cpus-per-task\n");
  if (checks)
    std::printf("each collective is compared across ranks before it begins%s\n",
                job.expected ? ", and with the certificate"
                             : "; there is no certificate beside the program");
  const std::vector<std::string> &notes = job.training.notes;
  for (const std::string &note : notes)
    std::printf("note: %s\n", note.c_str());
  for (const std::string &note : job.evaluation.notes)
    if (std::find(notes.begin(), notes.end(), note) == notes.end())
      std::printf("note: %s\n", note.c_str());
  if (const auto &resumed = job.checkpoints.resumed)
    std::printf("resumed '%s' after step %lld\n", resumed->path.c_str(),
                static_cast<long long>(resumed->index.state.step));
  for (const std::string &note : job.resumption.notes)
    std::printf("note: %s\n", note.c_str());
  std::fflush(stdout);
}

void RankRun::scanLabels() {
  const Options &options = job.options;
  auto inFileOrder = [](std::int64_t place) { return place; };
  if (job.plan) {
    const StepPlan &plan = *job.plan;
    std::int64_t steps = plan.last - plan.first;
    // A short run does not wait for all labels of a large data set.
    if (steps < plan.perEpoch)
      signal = trainingLabels.scan(
          program, job.training, steps * plan.batch,
          [&](std::int64_t place) {
            return plan.sampleAfter(plan.first + place / plan.batch,
                                    place % plan.batch) %
                   plan.samples;
          },
          world, log);
    else
      signal = trainingLabels.scan(program, job.training, plan.samples,
                                   inFileOrder, world, log);
  }
  if (options.evaluates() && !signal)
    signal =
        evaluationLabels.scan(program, job.evaluation, job.evaluation.samples,
                              inFileOrder, world, log);
}

void RankRun::checkGossip() const {
  if (!job.beacons[world.rank])
    throw AgreedError("gossip needs MPI_THREAD_MULTIPLE, which this MPI "
                      "library lacks; use one that has it");
  if (first() && !job.options.data.shuffle &&
      isSortedByLabel(program, job.training))
    std::fprintf(stderr,
                 "warning: the samples of %s are sorted by label, and gossip "
                 "needs every replica to see all classes; leave out "
                 "--no-shuffle, or shuffle the data\n",
                 job.training.name.c_str());
}

void RankRun::withModel(const std::function<void()> &work) {
  if (average)
    average->withModel(work);
  else
    work();
}

void RankRun::measureConsensus() {
  if (!average || std::exchange(consensusStep, state.step) == state.step)
    return;
  consensusDistance = average->consensusDistance();
  if (first())
    metrics->consensus(state.step, *consensusDistance);
}

void RankRun::issue(const char *phase, std::int64_t number,
                    void (RankProgram::*work)()) {
  log.beginPhase(phase, number);
  if (checks)
    checks->beginPhase(phase, number);
  {
    // A launch spins while the GPU's queue is full, which is no progress. In
    // the first step it may be busy compiling instead.
    std::optional<RankLog::Doing> launching;
    if (device->kind() == Device::Kind::cuda &&
        state.step > job.checkpoints.start().step)
      launching.emplace(log, Activity::device);
    (emitted.get()->*work)();
  }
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

void RankRun::reportTraining(Metrics::Closing closing, double waitedSeconds) {
  double seconds = closing.seconds;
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
  closing.samples = closing.steps * program.globalBatch;
  if (consensusStep == state.step)
    closing.consensusDistance = consensusDistance;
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

std::vector<float> RankRun::tileValues(const Tensor &tensor) {
  LocalShard shard = shardOf(program, tensor, world.rank);
  std::vector<float> values(shard.range.size());
  device->copyOut(values.data(), arena.data() + shard.offset,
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
    std::printf("replicas            equal on all ranks%s, %zu variables\n",
                program.gossip ? " of each replica" : "", tensors.size());
}

void RankRun::resume() {
  RankLog::Doing doing(log, Activity::files);
  bool keepsBest = job.resumption.keepsBest;
  world.broadcast(&keepsBest, sizeof(keepsBest), /*root=*/0);
  if (!keepsBest)
    state.bestEvalLoss.reset();
  const CheckpointReader *reader = job.checkpoints.reader.get();
  bool hasReplicas = hasReplicasOf(job.checkpoints.resumed->index, program);
  std::vector<const Tensor *> tensors;
  for (const Variable &variable : program.variables) {
    bool isStored = first() && reader->has(variable.tensor);
    world.broadcast(&isStored, sizeof(isStored), /*root=*/0);
    // Replicas have all that changes.
    if (isStored && (!hasReplicas || !isChanging(variable)))
      tensors.push_back(&variable.tensor);
  }
  if (hasReplicas) {
    state.updates = state.updatesOfReplicas[replicaOf(program, world.rank)];
    scatterReplicas(
        program,
        [&](int replica, const Tensor &tensor, Range chunk, std::byte *out) {
          reader->replicas->read(replica, tensor, chunk, out);
        },
        rank, world);
  } else {
    state.updatesOfReplicas.clear();
  }
  scatterVariables(
      program, tensors,
      [&](const Tensor &tensor, Range chunk, std::byte *out) {
        reader->read(tensor, chunk, out);
      },
      rank, world);
  // A mapped file would keep its disk space after --keep has removed it.
  if (first())
    job.checkpoints.reader.reset();
}

void RankRun::startSaver() {
  const Options &options = job.options;
  if (!options.takesSnapshots() || !program.isResumable)
    return;
  RankLog::Doing doing(log, Activity::files);
  Snapshot snapshot(program, rank, emitted->ownedShards(), world);
  Beacon *beacon = job.beacons[world.rank].get();
  std::int64_t needed =
      snapshot.bytes() * (snapshot.isSharded() ? job.ranksOnMachine : 1);
  std::string obstacle;
  if (!beacon)
    obstacle =
        "this MPI library lacks MPI_THREAD_MULTIPLE; use one that has it";
  else if (needed >
           kernelBytes("/proc/meminfo", "MemAvailable:").value_or(needed))
    obstacle = "the host of " + program.nameOf(world.rank) + " lacks " +
               formatBytes(double(needed)) +
               " of memory for a snapshot; shard the model over more hosts";
  obstacle = agreeOnText(world, obstacle);
  if (!obstacle.empty()) {
    if (!options.checkpoint.empty())
      throw AgreedError("--checkpoint: " + obstacle);
    if (first())
      std::fprintf(
          stderr, "warning: nothing will be saved after an error, because %s\n",
          obstacle.c_str());
    return;
  }
  saver = std::make_unique<Saver>(
      program, std::move(snapshot), world, *beacon,
      Saver::Targets{job.checkpoints.store.get(), job.index, options.save,
                     !job.oneProcess, job.hostState});
  std::lock_guard<std::mutex> lock(job.saverMutex);
  if (first() || !job.oneProcess)
    job.saver = saver.get();
}

void RankRun::saveParameters(const std::string &folder) {
  RankLog::Doing doing(log, Activity::files);
  saveModel(program, job.hostState, state.step,
            joinPath(folder, kParametersFile), world, *device, arena.data());
}

std::string RankRun::save() {
  const std::string &folder = job.options.save;
  if (saver) {
    RankLog::Doing doing(log, Activity::files);
    if (std::string faults = agreeOnText(world, saver->finish(state));
        !faults.empty())
      return faults;
  } else if (!folder.empty()) {
    withModel([&] { saveParameters(folder); });
  }
  if (talks() && job.checkpoints.store)
    std::printf("checkpoint          written to '%s'\n",
                job.checkpoints.store->pathOf(state.step).c_str());
  if (talks() && !folder.empty())
    std::printf("parameters          written to '%s'\n",
                joinPath(folder, kParametersFile).c_str());
  return "";
}
