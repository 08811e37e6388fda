//===- RankContext.cpp - What a rank has during a run ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/loop/RankContext.h"

#include "base/Averages.h"
#include "base/Clock.h"
#include "base/Replicas.h"
#include "comm/relay/Sites.h"
#include "io/ArrayView.h"
#include "train/job/HostMemory.h"
#include "train/replicas/DilocoSync.h"
#include "train/replicas/GossipSync.h"
#include "train/state/ObservedGroups.h"
#include "train/state/Variables.h"

using namespace partita;

static std::unique_ptr<SyncMethod> makeSyncMethod(const Job &job, Rank &rank,
                                                  World &world, RankLog &log) {
  if (hasOuterStep(job.program))
    return std::make_unique<DilocoSync>(job, rank, world, log);
  if (job.program.gossip)
    return std::make_unique<GossipSync>(job, rank, world, log);
  return std::make_unique<SyncMethod>(SyncMethod::Traits(),
                                      makeLockstepVote(rank, world));
}

RankContext::RankContext(Job &job, World &world, int localRank, RankLog &log)
    : RankDevice(job.backend.makeDevice(world.rank,
                                        {localRank, job.threads, job.overlaps},
                                        job.failure),
                 job.entries.bytesOf(&Program::arenaBytes, world.rank),
                 hostBytesOf(job.entries, world.rank)),
      job(job), program(job.program), world(world), log(log),
      checks(job.options.debugCollectives
                 ? std::make_unique<CallCheck>(
                       world.rank, program.classOfRank[world.rank], *device,
                       /*expected=*/nullptr, program.workers())
                 : nullptr),
      parts{program,
            job.backend,
            world,
            *device,
            *compute,
            *comm,
            arena.data(),
            job.failure,
            {},
            {},
            &log,
            observedGroups(log, checks.get()),
            hostArena.get()},
      rank(parts), guard(program, rank),
      sync(makeSyncMethod(job, rank, world, log)),
      state(job.checkpoints.start()) {
  compute->observeBy(&log, StreamRole::compute);
  comm->observeBy(&log, StreamRole::comm);
  if (hostArena)
    for (Stream *copies : {&rank.uploads(), &rank.downloads()})
      copies->observeBy(&log, StreamRole::compute);
  log.check(checks.get());
  if (!job.options.trace.empty())
    log.trace(job.options.traceSteps);
  rank.seed = job.options.seed;
  rank.lr = static_cast<float>(job.options.lr);
}

void RankContext::load() {
  loadVariables(program, *job.values, rank, job.threads,
                world.rank == 0 && !job.options.quiet);
  if (job.optimizerStart) {
    job.optimizerStart->load(rank);
    state.plateau = job.optimizerStart->plateau;
  }
  steps = std::make_unique<DataStepRunner>(job, rank, log, checks.get(),
                                           [this] { parts.beginEntry(); });
  if (hasAverages(program))
    average.emplace(program, rank, steps->emitted().ownedShards(), world);
}

void RankContext::stop() noexcept {
  sync->vote->finish();
  drainStreams();
}

std::map<std::string, double>
RankContext::scheduleAfter(std::int64_t done) const {
  std::map<std::string, double> row = job.scheduleTable.rowOf(done + 1);
  row.emplace("lr", job.options.lr);
  for (auto &[column, value] : row)
    if (column.starts_with("lr") && job.plan)
      value = job.options.schedule.rate(value, done, job.plan->last,
                                        state.plateau.reductions);
  return row;
}

void RankContext::waitFor(Activity activity,
                          const std::function<void()> &work) {
  RankLog::Doing doing(log, activity);
  auto start = std::chrono::steady_clock::now();
  work();
  waited += secondsSince(start);
}

void RankContext::agree() {
  waitFor(Activity::ranks, [this] { signal = sync->vote->agree(fault); });
}

double RankContext::waitedSeconds() const {
  return compute->waitedSeconds() + steps->waitedSeconds() + waited;
}

std::vector<float> RankContext::valuesOf(const Tensor &tensor) const {
  LocalShard shard = shardOf(current(), tensor, world.rank);
  std::vector<std::byte> bytes(shard.range.size() * sizeOf(tensor.type));
  rank.read(bytes.data(), shard.offset, bytes.size());
  return floatsOf(bytes, tensor.type);
}

float RankContext::numberOf(const Tensor &tensor) const {
  return readNumber(current(), tensor, rank);
}

void RankContext::withModel(const std::function<void()> &work) {
  if (!average && !program.gossip)
    return work();
  // The 16-bit copies have to follow the parameters, there and back.
  auto onMean = [&] {
    sync->withModel([&] {
      steps->refresh();
      work();
    });
  };
  if (average) {
    {
      RankLog::Doing doing(log, Activity::ranks);
      average->replaceParameters([this] { log.progressed(); });
    }
    restoringAfter(onMean, [this] { average->restoreParameters(); });
  } else {
    onMean();
  }
  steps->refresh();
}

void RankContext::saveParameters(const std::string &directory) {
  RankLog::Doing doing(log, Activity::files);
  saveModel(program, job.hostState, state.step,
            joinPath(directory, kParametersFile), world, rank);
}
