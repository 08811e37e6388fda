//===- ShardValues.cpp - Values into and out of shards --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Parameters leave their shard by a copy and an all-gather; gradients enter
// theirs by a reduce-scatter and a sum.
//
//===----------------------------------------------------------------------===//

#include "ValueCheck.h"

#include <algorithm>

namespace partita::check {

using Role = ShardedTensor::Role;

void ValueCheck::fillShards() {
  for (std::size_t s = 0; s < in.shards.size(); ++s) {
    const Shard &shard = in.shards[s];
    Value value;
    value.parts = shard.parts;
    value.axes = shard.axes;
    value.base = shard.whole.begin;
    for (const ShardedTensor &tensor : shard.tensors) {
      if (tensor.role != Role::gradient)
        values.write(tensor.bytes, value);
      // A frozen parameter does not stand in for a trained one of its name.
      if ((tensor.role == Role::value || tensor.role == Role::copy) &&
          (tensor.parameter >= 0 || !shardedValues.count(tensor.name)))
        shardedValues[tensor.name] = {static_cast<int>(s), tensor.bytes};
    }
  }
}

//===----------------------------------------------------------------------===//
// Parameters
//===----------------------------------------------------------------------===//

void ValueCheck::visitCopyOfShard(const Action &launch) {
  if (updatedShards.count(launch.shard))
    return refuse("a parameter is gathered after its update",
                  "'" + in.shards[launch.shard].name +
                      "' has the values of the next step",
                  "the values with which this step began",
                  "update a shard after its gather for the backward pass");
  checkUnmixed(phase.buffers[launch.reads[0]]);
  Value copy;
  copy.shard = launch.shard;
  copy.parts = launch.parts;
  copy.axes = launch.axes;
  write(launch, launch.writes[0], copy, /*isUpdate=*/false);
}

void ValueCheck::checkGathered(int index,
                               const std::vector<Values::Piece> &found) {
  const Buffer &buffer = phase.buffers[index];
  if (buffer.count == 0)
    return;
  std::string name = "'" + buffer.name + "'";
  auto refuseUse = [&](const std::string &holds) {
    refuse("a parameter is used before it is gathered", name + holds,
           "a copy of its shard and an all_gather first",
           "each pass gathers a bucket before its first layer; look for a "
           "gather that is missing or late");
  };
  auto home = shardedValues.find(buffer.name);
  if (home == shardedValues.end())
    return refuseUse(" lies in no shard");
  auto [shard, bytes] = home->second;
  std::int64_t covered = values.firstGap(buffer.bytes);
  for (const Values::Piece &piece : found) {
    const Value &value = *piece.value;
    const Buffer &writer = phase.buffers[value.buffer];
    if (value.shard < 0 || value.spoiled >= 0)
      return refuse("a parameter is overwritten or not gathered where it is "
                    "used",
                    name + " holds '" + writer.name + "' in " +
                        in.describe(piece.bytes),
                    "what an all_gather has brought",
                    "a gathered bucket keeps its bytes until its last layer");
    Bytes source = buffer.bytes.movedBy(in.shards[value.shard].whole.begin -
                                        writer.bytes.begin);
    if (value.shard != shard || !(source == bytes))
      return refuse("a parameter is gathered from another place than its own",
                    name + " holds " + in.describe(source), in.describe(bytes),
                    "look for a gather that is missing or copies another "
                    "shard");
    if (!value.isWhole())
      return refuseUse(" has only this rank's part of " +
                       describe(value.parts));
  }
  if (covered < buffer.bytes.end)
    refuseUse(" has nothing from byte " + std::to_string(covered) + " on");
}

//===----------------------------------------------------------------------===//
// Gradients
//===----------------------------------------------------------------------===//

bool ValueCheck::isOfGradient(const Value &value) const {
  return value.buffer >= 0 &&
         (phase.buffers[value.buffer].purpose == Purpose::gradient ||
          phase.buffers[value.buffer].purpose == Purpose::unreduced);
}

void ValueCheck::visitSumToShard(const Action &launch) {
  const Buffer &bucket = phase.buffers[launch.reads[0]];
  const Shard &shard = in.shards[launch.shard];
  checkDivision(launch, bucket);
  checkUnmixed(phase.buffers[launch.writes[0]]);
  if (isGood)
    checkShardWrite(shard, nullptr);
  std::int64_t end = bucket.bytes.begin;
  for (const ShardedTensor &gradient : shard.tensors) {
    Bytes source =
        gradient.bytes.movedBy(bucket.bytes.begin - shard.whole.begin);
    if (isGood)
      moveGradient(launch, gradient, source);
    if (isGood)
      checkPadding(bucket, {end, source.begin});
    end = source.end;
  }
  if (isGood)
    checkPadding(bucket, {end, bucket.bytes.end});
}

void ValueCheck::moveGradient(const Action &launch,
                              const ShardedTensor &gradient,
                              const Bytes &source) {
  const Buffer &bucket = phase.buffers[launch.reads[0]];
  std::string where = ", parameter " + gradient.name;
  // One launch writes a gradient, so there is one value.
  std::vector<Values::Piece> found = values.in(source);
  const Buffer *writer =
      found.empty() ? nullptr : &phase.buffers[found[0].value->buffer];
  if (!writer || !(found[0].bytes == source) ||
      !isOfGradient(*found[0].value) || writer->name != gradient.name ||
      !(writer->bytes == source))
    return refuse("a shard gets something else than its gradient",
                  (writer ? "'" + writer->name + "'" : "nothing") +
                      (found.size() > 1 ? " and more in " : " in ") +
                      in.describe(source),
                  "the gradient that this micro-batch has computed",
                  "a bucket keeps its bytes from its first gradient until it "
                  "is added to its own shard",
                  where);
  Value value = *found[0].value;
  if (value.spoiled >= 0)
    return refuse(spoils[value.spoiled]);
  if (!isOwnPart(value, launch, bucket) || value.isGone)
    return refuse("a gradient is added to its shard without being reduced",
                  value.parts.empty()
                      ? std::string("no reduce_scatter")
                      : "a reduce_scatter into parts " + describe(value.parts),
                  "one over " + axesText(launch.axes) + " into parts " +
                      describe(launch.parts),
                  "the other ranks' terms would be lost: every micro-batch "
                  "reduces before it adds",
                  where);
  if (launch.name == kAccumulateKernel)
    checkTerm(gradient.name, gradient.bytes, value);
  value.buffer = launch.writes[0];
  value.base = in.shards[launch.shard].whole.begin;
  values.write(gradient.bytes, value);
}

void ValueCheck::checkPadding(const Buffer &bucket, const Bytes &gap) {
  if (gap.size() <= 0)
    return;
  std::int64_t zeros = 0;
  std::vector<Values::Piece> found = values.in(gap);
  for (const Values::Piece &piece : found)
    if (piece.value->neutral == Reduction::sum && !piece.value->parts.empty())
      zeros += piece.bytes.size();
  // The arena starts as zeros.
  bool isUntouched = found.empty() && gap.end <= in.persistentEnd(gap);
  if (zeros < gap.size() && !isUntouched)
    refuse("the gap between two gradients is not zero",
           in.describe(gap) + " in '" + bucket.name + "'",
           "a launch that zeroes it before the reduction",
           "what a temporary has left there would count in the norm");
}

//===----------------------------------------------------------------------===//
// Updates
//===----------------------------------------------------------------------===//

void ValueCheck::checkShardWrite(const Shard &shard,
                                 const std::vector<const ParameterUse *> *by) {
  std::set<int> updated;
  if (by)
    for (const ParameterUse *use : *by)
      updated.insert(use->parameter);
  for (const ShardedTensor &tensor : shard.tensors) {
    if (tensor.role == Role::gradient ? !by : updated.count(tensor.parameter))
      continue;
    bool isFrozen = tensor.parameter < 0;
    return refuse(isFrozen ? "the shard of a frozen parameter is written"
                           : "a shard is updated twice, or by another launch "
                             "than its update",
                  "a write to '" + shard.name + "'",
                  isFrozen ? "none" : "one update per step", "compile again",
                  ", parameter " + tensor.name);
  }
}

void ValueCheck::checkStates(const Action &launch, const ParameterUse &use,
                             std::int64_t valueAt) {
  auto check = [&](const Bytes &state, std::int64_t wanted) {
    int bucket = around(launch.writes, state);
    if (isGood && (bucket < 0 || around(launch.reads, state) < 0 ||
                   state.begin - phase.buffers[bucket].bytes.begin != wanted))
      refuse("an update does not work on its parameter's state",
             "the state in " + in.describe(state),
             "in an operand, " + std::to_string(wanted) +
                 " bytes into the bucket as the value is",
             "compile again", ", parameter " + nameOf(use));
  };
  if (use.scales.empty()) {
    for (const Bytes &state : use.states)
      if (state.begin >= kShardSpace)
        check(state, valueAt);
    return;
  }
  std::int64_t element =
      valueAt / widthOf(certificate.parameters[use.parameter].type);
  if (element % ParameterUse::kScaleBlock != 0)
    return refuse("a parameter with 8-bit states begins inside a block",
                  "element " + std::to_string(element) + " of its bucket",
                  "a multiple of " + std::to_string(ParameterUse::kScaleBlock),
                  "compile again", ", parameter " + nameOf(use));
  for (std::size_t i = 0; i < use.states.size(); ++i)
    check(use.states[i], i < use.scales.size() ? element : valueAt);
  for (const Bytes &scales : use.scales)
    check(scales,
          element / ParameterUse::kScaleBlock * ParameterUse::kScaleBytes);
}

} // namespace partita::check
