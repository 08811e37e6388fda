//===- ReplicaSync.cpp - Replicas with models of their own ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/replicas/ReplicaSync.h"

#include "base/Replicas.h"
#include "base/StepBatches.h"
#include "data/Labels.h"
#include "device/stream/AtOnceStream.h"
#include "train/job/Job.h"
#include "train/state/Variables.h"

using namespace partita;

static SyncMethod::Traits ofReplicas(SyncMethod::Traits traits) {
  traits.hasGlobalNorm = false;
  traits.ofFirstReplica = "replica 0: ";
  traits.ofEachReplica = " of each replica";
  return traits;
}

static double shareOfReplica(const Program &program, int rank) {
  std::vector<int> ranks = ranksOfReplica(program, replicaOf(program, rank));
  return double(placesInStep(program, ranks).size()) /
         double(program.globalBatch);
}

ReplicaSync::ReplicaSync(const Job &job, Rank &rank, World &world, RankLog &log,
                         Traits traits)
    : SyncMethod(ofReplicas(traits),
                 makeBackgroundVote(rank.device, world,
                                    countReplicas(job.program), job.failure,
                                    shareOfReplica(job.program, rank.index))),
      program(job.program), rank(rank), world(world), log(log) {
  counterparts = world.communicator(
      groupAlong(program.grid, rank.index, program.gossip->axes));
}

void ReplicaSync::check(const DataSet &data, bool shuffles, bool hasThreads) {
  std::string method = traits.name;
  if (!hasThreads)
    throw AgreedError(method + " needs MPI_THREAD_MULTIPLE, which this MPI "
                               "library lacks; use one that has it");
  if (world.rank == 0 && !shuffles && isSortedByLabel(program, data))
    std::fprintf(stderr,
                 "note: the samples of %s are sorted by label, and %s "
                 "needs every replica to see all classes; leave out "
                 "--no-shuffle, or shuffle the data\n",
                 data.name.c_str(), method.c_str());
}

std::vector<float> ReplicaSync::load(const Tensors &tensors) {
  std::size_t total = 0;
  for (const Tensor *tensor : tensors)
    total += shardOf(program, *tensor, rank.index).range.size();
  std::vector<float> values(total);
  float *next = values.data();
  for (const Tensor *tensor : tensors) {
    LocalShard shard = shardOf(program, *tensor, rank.index);
    readFloats(rank, shard.offset, tensor->type, next, shard.range.size());
    next += shard.range.size();
  }
  return values;
}

void ReplicaSync::store(const Tensors &tensors,
                        const std::vector<float> &values) {
  const float *next = values.data();
  for (const Tensor *tensor : tensors) {
    LocalShard shard = shardOf(program, *tensor, rank.index);
    writeFloats(rank, shard.offset, tensor->type, next, shard.range.size());
    next += shard.range.size();
  }
}

double ReplicaSync::average(std::vector<float> &values, bool gathers) {
  constexpr std::int64_t kChunk = 1 << 20;
  AtOnceStream stream(rank.device);
  int count = counterparts->size(), self = counterparts->rank();
  auto total = std::int64_t(values.size());
  std::vector<float> all;
  double squares = 0;
  for (std::int64_t begin = 0; begin < total; begin += kChunk) {
    RankLog::Doing doing(log, Activity::ranks);
    std::int64_t size = std::min(kChunk, total - begin);
    std::vector<std::int64_t> parts(count);
    for (int owner = 0; owner < count; ++owner)
      parts[owner] = size * (owner + 1) / count - size * owner / count;
    std::int64_t own = parts[self];
    float *chunk = &values[begin], *mine = chunk + size * self / count;

    // An exchange has no message of a rank to itself.
    std::vector<float> sent(chunk, mine);
    sent.insert(sent.end(), mine + own, chunk + size);
    std::vector<std::int64_t> sends = parts, awaits(count, own);
    sends[self] = awaits[self] = 0;
    all.resize(own * (count - 1));
    counterparts->exchange(stream, sent.data(), sends, all.data(), awaits);
    all.insert(all.begin() + self * own, mine, mine + own);

    for (std::int64_t i = 0; i < own; ++i) {
      double mean = 0;
      for (int replica = 0; replica < count; ++replica)
        mean += all[replica * own + i];
      mean /= count;
      for (int replica = 0; replica < count; ++replica) {
        double deviation = all[replica * own + i] - mean;
        squares += deviation * deviation;
      }
      mine[i] = static_cast<float>(mean);
    }
    if (gathers)
      counterparts->allGather(stream, chunk, parts);
  }
  return squares;
}

void ReplicaSync::withMean(const Tensors &tensors, float factor,
                           const std::function<void()> &work) {
  std::vector<float> own = load(tensors);
  {
    std::vector<float> mean = own;
    for (float &value : mean)
      value *= factor;
    acrossSites(world, [&] { average(mean, /*gathers=*/true); });
    store(tensors, mean);
  }
  restoringAfter(work, [&] { store(tensors, own); });
}

void ReplicaSync::withGradients(float unscale,
                                const std::function<void(float)> &work) {
  Tensors tensors;
  tensors.reserve(program.gradients.size());
  for (const Tensor &gradient : program.gradients)
    tensors.push_back(&gradient);
  // A replica's arenas have its term of the sum over the global batch.
  withMean(tensors, unscale * float(countReplicas(program)), [&] { work(1); });
}
