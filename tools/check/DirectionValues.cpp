//===- DirectionValues.cpp - Gradients that become directions -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A direction replaces exactly the elements that the rank updates, once, after
// their reduced gradient was loaded. It keeps the history of that gradient,
// which the update checks again.
//
//===----------------------------------------------------------------------===//

#include "ValueCheck.h"

#include <algorithm>

namespace partita::check {

/// Returns how many of the first `elements` of a bucket a member owns.
static std::int64_t ownedElements(const Parts &parts, std::int64_t member,
                                  std::int64_t elements) {
  for (const PartRun &run : parts) {
    elements -= std::min(member, run.times) * run.elements;
    if (member < run.times)
      return std::clamp<std::int64_t>(elements, 0, run.elements);
    member -= run.times;
  }
  return elements;
}

const ParameterUse *ValueCheck::findOwnedPart(const Action &launch,
                                              const Buffer &bucket,
                                              const Buffer &dense) {
  auto isInBucket = [&](const Bytes &bytes) {
    return bytes.size() > 0 && bytes.begin == bucket.bytes.begin &&
           bucket.bytes.contains(bytes);
  };
  auto use =
      std::find_if(in.parameters.begin(), in.parameters.end(),
                   [&](const ParameterUse &each) {
                     return isInBucket(each.value) || isInBucket(each.gradient);
                   });
  bool fits = phase.isStep() && use != in.parameters.end() &&
              at < use->update && bucket.type == dense.type &&
              dense.shard < 0 &&
              launch.parts == phase.actions[use->update].parts &&
              launch.axes == phase.actions[use->update].axes;
  forEachRank(in.ranks, [&](std::int64_t rank) {
    fits = fits && dense.count ==
                       ownedElements(launch.parts,
                                     certificate.memberIndex(rank, launch.axes),
                                     use->value.size() / widthOf(bucket.type));
  });
  if (fits)
    return &*use;
  refuse("a direction has other elements than its update",
         std::to_string(dense.count) + " of '" + bucket.name + "'",
         "this rank's part of one parameter, before its update",
         "compile again");
  return nullptr;
}

void ValueCheck::visitLoadShard(const Action &launch) {
  const Buffer &bucket = phase.buffers[launch.reads[0]];
  const Buffer &dense = phase.buffers[launch.writes[0]];
  const ParameterUse *use = findOwnedPart(launch, bucket, dense);
  if (!use)
    return;
  std::string where = ", parameter " + nameOf(*use);
  for (const Values::Piece &piece : read(launch.reads[0]))
    checkWhole(*piece.value, launch, launch.reads[0]);
  if (isGood && bucket.bytes.contains(use->gradient)) {
    if (directions[use])
      return refuse("a gradient is loaded after its direction has replaced it",
                    "the direction", "the gradient", "compile again", where);
    checkGradient(launch, *use, launch.reads[0], where);
  }
  checkParameterWrite(dense, nullptr);
  Value loaded;
  loaded.buffer = launch.writes[0];
  values.write(dense.bytes, loaded);
}

void ValueCheck::visitStoreDirection(const Action &launch) {
  const Buffer &dense = phase.buffers[launch.reads[0]];
  const Buffer &bucket = phase.buffers[launch.writes[0]];
  const ParameterUse *use = findOwnedPart(launch, bucket, dense);
  if (!use)
    return;
  std::string where = ", parameter " + nameOf(*use);
  auto loaded = directions.find(use);
  if (!bucket.bytes.contains(use->gradient) || loaded == directions.end() ||
      loaded->second)
    return refuse("a direction replaces something else than its gradient",
                  "'" + bucket.name + "'",
                  "a gradient that was loaded, and is replaced once",
                  "compile again", where);
  loaded->second = true;
  for (const Values::Piece &piece : read(launch.reads[0])) {
    checkStaging(launch, launch.reads[0], *piece.value);
    if (isGood && piece.value->partial)
      refuse("a direction is partial",
             "partial over " + axesText(piece.value->partial),
             "a reduction first", "look for a dropped reduction", where);
  }
}

} // namespace partita::check
