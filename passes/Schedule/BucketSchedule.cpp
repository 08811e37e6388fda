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
      module(out.getFunction()->getParentOfType<ModuleOp>()),
      isScaled(module->hasAttr(nn::kLossScaleAttr)), overlap(order.overlap),
      overlapSteps(overlap && order.overlapSteps && !isScaled),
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
  if (isScaled && !buckets.empty()) {
    finishScaled();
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

Value BucketSchedule::scalar(StringRef variable) {
  return out.declare(memory.variable(variable),
                     MemRefType::get({}, Float32Type::get(out.getContext())));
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
    lower(number).update(
        operands,
        isScaled ? scalar(nn::unscaleOf(bucket.updates.front())) : Value(),
        stream);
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

/// One gradient that overflows skips all updates, so that these wait for all
/// gradients.
void BucketSchedule::finishScaled() {
  for (auto [number, bucket] : llvm::enumerate(buckets)) {
    if (!bucket.communicates)
      continue;
    if (!overlap)
      send(number);
    out.wait(reduced.lookup(&bucket));
  }
  chooseScale();
  for (auto [number, bucket] : llvm::enumerate(buckets))
    if (!bucket.placements.gathersValue())
      update(number, Stream::compute);
    else if (!bucket.hasServers())
      updateInStep(number);
  // Servers come last: the broadcast works on the buffer that the updates of
  // this rank read.
  llvm::DenseSet<Attribute> told;
  for (auto [number, bucket] : llvm::enumerate(buckets))
    if (bucket.hasServers() && told.insert(bucket.axes).second) {
      out.release();
      lower(number).broadcastUnscale(
          scalar(nn::unscaleOf(bucket.updates.front())));
    }
  for (auto [number, bucket] : llvm::enumerate(buckets))
    if (bucket.hasServers())
      updateInStep(number);
}

/// See LossScaling.h. Gradients are adjacent, with zeros between them. Of a
/// sharded bucket a rank adds up its reduced shard and what it has sent of the
/// rest, so that no overflow is missed.
void BucketSchedule::chooseScale() {
  auto named = [&](StringRef attribute) {
    return scalar(
        module->getAttrOfType<FlatSymbolRefAttr>(attribute).getValue());
  };
  Value sum = named(nn::kUnscaleAttr);
  Value scale = named(nn::kLossScaleAttr);
  Value good = named(nn::kGoodStepsAttr);
  int64_t begin = buckets.front().gradientBegin;
  int64_t end = buckets.back().gradientBegin + buckets.back().bytes;
  Value gradients =
      out.declareFlat(spmd::Purpose::bucket, "all gradients", begin,
                      end - begin, buckets.front().elementType());
  Location loc = scaleLoc(out.getContext());
  auto reduce =
      out.launch(loc, "nn.reduce", gradients, sum, sumOfAll(out.getContext()));
  reduce.setFinite(llvm::any_of(buckets, [](const Bucket &bucket) {
    return bucket.placements.gradient != dist::Holders::replicated;
  }));
  if (dist::GridAttr grid = dist::gridOf(module); grid.getNumRanks() > 1) {
    dist::SplitAttr split = overAll(grid);
    reduce->setAttr(dist::kSplitAttr, split);
    out.release();
    out.communicate(loc, spmd::Collective::all_reduce, sum,
                    split.getAxes().front(), "whether gradients are finite");
    out.wait(out.recordDone());
  }
  buildNextScale(
      out.launch(loc, "nn.fused", {sum, scale, good}, {scale, good, sum}));
}
