//===- BucketSchedule.cpp - When buckets are synchronized -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements BucketSchedule.h.
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/BucketSchedule.h"

using namespace mlir;
using namespace partita;
using spmd::Stream;

BucketSchedule::BucketSchedule(ScheduleBuilder &out, const ClassMemory &memory,
                               const CommunicationOrder &order)
    : out(out), memory(memory), buckets(memory.getBuckets()),
      overlap(order.overlap),
      overlapSteps(overlap && order.overlapSteps && !memory.getNormBegin()),
      tasks(order.tasks) {
  for (const Bucket &bucket : buckets)
    if (overlapSteps && bucket.communicates)
      arrived[&bucket] = out.newEvent();
}

void BucketSchedule::await(StringRef variable) {
  const Bucket *bucket = memory.bucketOf(variable);
  if (arrived.contains(bucket) && awaited.insert(bucket).second)
    out.wait(arrived.lookup(bucket), /*previous=*/true);
}

void BucketSchedule::advance(int64_t index, int64_t collectives) {
  here = index;
  // Counting collectives gives a task the same place among them in all classes.
  for (; overlap && !tasks.empty(); tasks = tasks.drop_front()) {
    auto [number, sends] = tasks.front();
    const Bucket &bucket = buckets[number];
    if (sends) {
      if (bucket.ready > index || bucket.after > collectives)
        return;
      send(number);
    } else if (overlapSteps) {
      if (bucket.lastRead > index || bucket.updateAfter > collectives)
        return;
      updateInBackground(number);
    } else {
      deferred.push_back(number);
    }
  }
}

SmallVector<int64_t> BucketSchedule::finish() {
  out.section = spmd::Section::update;
  advance(INT64_MAX, INT64_MAX);
  if (memory.getNormBegin()) {
    finishWithNorm();
    return gathered;
  }
  for (auto [number, bucket] : llvm::enumerate(buckets))
    if (!bucket.communicates)
      update(number, Stream::compute);
  for (auto [number, bucket] : llvm::enumerate(buckets))
    if (!overlap && bucket.communicates) {
      send(number);
      updateInStep(number);
    }
  for (size_t number : deferred)
    updateInStep(number);
  return gathered;
}

Value BucketSchedule::view(size_t number, StringRef what, int64_t begin) {
  return out.declareFlat(spmd::Purpose::bucket,
                         what + " of bucket " + Twine(number), begin,
                         buckets[number].bytes, buckets[number].elementType());
}

void BucketSchedule::send(size_t number) {
  const Bucket &bucket = buckets[number];
  out.release();
  syncedAt = here;
  lower(number).reduceGradients(
      view(number, "gradients", bucket.gradientBegin));
  if (!overlapSteps)
    reduced[&bucket] = out.recordDone();
}

void BucketSchedule::gather(size_t number) {
  lower(number).gatherValues(
      view(number, "parameters", buckets[number].parameterBegin));
}

/// Updates what this rank owns of a bucket, if anything.
void BucketSchedule::update(size_t number, Stream stream) {
  const Bucket &bucket = buckets[number];
  if (!bucket.hasServers()) {
    UpdateOperands operands(bucket, "", [&](StringRef what, int64_t begin) {
      return view(number, what, begin);
    });
    lower(number).update(operands, factor, stream);
  }
  // The members have names of their own, for readers and for the runtime.
  for (Operation *member : bucket.updates) {
    auto type = nn::tensorType(member->getOperand(0));
    out.declare(memory.gradient(nn::updatedVariable(member)), type);
    out.declare(memory.variable(nn::updatedVariable(member)), type);
    if (!bucket.hasServers())
      for (StringRef state : nn::updatedStates(member))
        out.declare(memory.variable(state), type);
  }
}

/// Updates on the comm stream; the next step waits for the parameters.
void BucketSchedule::updateInBackground(size_t number) {
  const Bucket &bucket = buckets[number];
  // Nobody may still read what the update overwrites.
  if (syncedAt < bucket.lastRead) {
    out.release();
    syncedAt = here;
  }
  update(number, Stream::comm);
  if (bucket.placements.gathersValue())
    gather(number);
  out.recordDone(arrived.lookup(&bucket));
}

/// Updates on the compute stream; this step waits for the parameters.
void BucketSchedule::updateInStep(size_t number) {
  const Bucket &bucket = buckets[number];
  if (!bucket.hasServers())
    out.wait(reduced.lookup(&bucket));
  update(number, Stream::compute);
  if (!bucket.placements.gathersValue())
    return;
  out.release();
  gather(number);
  if (overlap)
    gathered.push_back(out.recordDone());
  else
    out.wait(out.recordDone());
}

SmallVector<size_t> BucketSchedule::firstServed() const {
  SmallVector<size_t> numbers;
  llvm::DenseSet<Attribute> seen;
  for (auto [number, bucket] : llvm::enumerate(buckets))
    if (bucket.hasServers() && seen.insert(bucket.axes).second)
      numbers.push_back(number);
  return numbers;
}

/// All updates wait for all gradients; see GradientNorm.h.
void BucketSchedule::finishWithNorm() {
  GradientNorm norm(out, *memory.getNormBegin(), Stream::compute);
  norm.finish(sumSquares(norm), memory);
  factor = norm.factor();
  for (auto [number, bucket] : llvm::enumerate(buckets))
    if (!bucket.placements.gathersValue())
      update(number, Stream::compute);
    else if (!bucket.hasServers())
      updateInStep(number);
  // Servers come last: the broadcast works on the buffer that the updates of
  // this rank read.
  for (size_t number : firstServed()) {
    out.release();
    lower(number).broadcastFactor(factor);
  }
  for (auto [number, bucket] : llvm::enumerate(buckets))
    if (bucket.hasServers())
      updateInStep(number);
}

/// The global sum of squares. A bucket is added while later ones travel.
Value BucketSchedule::sumSquares(GradientNorm &norm) {
  // Ranks that have all gradients need not talk. Otherwise all ranks join one
  // call, since separate groups might round differently.
  bool hasAll = llvm::all_of(buckets, [](const Bucket &bucket) {
    return bucket.layoutShards == 1 && !bucket.placements.shardsUpdate();
  });
  dist::GridAttr grid = dist::gridOf(out.getFunction());
  int64_t workers = hasAll ? 1 : grid.getNumRanks();
  Value sum = norm.startSum();
  for (auto [number, bucket] : llvm::enumerate(buckets)) {
    if (bucket.communicates && !overlap)
      send(number);
    if (bucket.communicates)
      out.wait(reduced.lookup(&bucket));
    if (!bucket.hasServers())
      lower(number).addSquares(view(number, "gradients", bucket.gradientBegin),
                               sum, workers, Stream::compute);
  }
  for (size_t number : firstServed()) {
    Value served = norm.startServedSum();
    out.release();
    lower(number).reduceServedSquares(served);
    out.wait(out.recordDone());
    norm.add(served, sum);
  }
  if (workers > 1) {
    SmallVector<Attribute> axes(grid.getAxes());
    out.release();
    out.communicate(GradientNorm::loc(out.getContext()),
                    spmd::Collective::all_reduce, sum,
                    ArrayAttr::get(out.getContext(), axes), "gradient squares");
    out.wait(out.recordDone());
  }
  return sum;
}
