//===- CopyValues.cpp - The 16-bit copies of parameters -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The phase "refresh" makes every copy from its parameter, and a step that
// begins with current copies leaves them current. So layers always read the
// parameters with which their step began.
//
//===----------------------------------------------------------------------===//

#include "ValueCheck.h"

#include <algorithm>

namespace partita::check {

void ValueCheck::findCopies() {
  for (const ParameterUse &use : in.parameters)
    if (use.copy.size() > 0)
      byCopy[use.copy.end] = &use;
  if (phase.isStep() && !byCopy.empty() && !in.findPhase(kRefreshPhase))
    refuse("a 16-bit copy is stale", "no phase that makes the copies",
           std::string("a phase \"") + kRefreshPhase + "\"", "compile again");
}

void ValueCheck::startCopies() {
  changed.clear();
  if (phase.name == kRefreshPhase)
    for (auto [end, use] : byCopy)
      stale.insert(use);
}

std::vector<const ParameterUse *>
ValueCheck::copiesIn(const Bytes &bytes) const {
  std::vector<const ParameterUse *> found;
  for (auto it = byCopy.upper_bound(bytes.begin);
       bytes.size() > 0 && it != byCopy.end() &&
       it->second->copy.begin < bytes.end;
       ++it)
    found.push_back(it->second);
  return found;
}

void ValueCheck::outdateCopy(const ParameterUse &use) {
  if (use.copy.size() == 0)
    return;
  changed.insert(&use);
  stale.insert(&use);
}

void ValueCheck::renewCopies(const std::vector<int> &sources,
                             const Buffer &to) {
  for (const ParameterUse *use : copiesIn(to.bytes)) {
    int index = around(sources, use->value);
    const Buffer *from = index < 0 ? nullptr : &phase.buffers[index];
    if (!from || widthOf(to.type) != 2 || from->elements() != to.elements() ||
        use->value.begin - from->bytes.begin !=
            2 * (use->copy.begin - to.bytes.begin))
      return refuse("a 16-bit copy is made from something else than its "
                    "parameter",
                    "'" + to.name + "' in " + in.describe(to.bytes),
                    "a bucket that has each copy at the element at which an "
                    "operand has its parameter",
                    "compile again", ", parameter " + nameOf(*use));
    stale.erase(use);
  }
}

void ValueCheck::visitDowncast(const Action &launch) {
  const Buffer &from = phase.buffers[launch.reads[0]];
  const Buffer &to = phase.buffers[launch.writes[0]];
  if (to.bytes.size() == 0)
    return;
  if (copiesIn(to.bytes).empty() || !valuesIn(to.bytes).empty())
    return refuse("a downcast writes something else than 16-bit copies",
                  "'" + to.name + "' in " + in.describe(to.bytes),
                  "a bucket of copies", "compile again");
  for (const Values::Piece &piece : values.in(from.bytes))
    if (isGood)
      checkWhole(*piece.value, launch, launch.reads[0]);
  if (isGood)
    checkDivision(launch, to);
  if (isGood)
    renewCopies(launch.reads, to);
  overwriteBucket(launch, launch.writes[0]);
}

void ValueCheck::checkCopyRead(const Buffer &buffer) {
  if (buffer.purpose != Purpose::downcast || buffer.count == 0 || !isGood)
    return;
  std::vector<const ParameterUse *> uses = copiesIn(buffer.bytes);
  if (uses.size() != 1 || uses[0]->copyName != buffer.name ||
      !(uses[0]->copy == buffer.bytes))
    return refuse("a 16-bit copy belongs to no parameter",
                  "'" + buffer.name + "' in " + in.describe(buffer.bytes),
                  "the name and the bytes of a parameter's \"copy\"",
                  "compile again");
  if (changed.count(uses[0]))
    refuse("a 16-bit copy is read after its parameter was updated",
           "'" + buffer.name + "' after the update",
           "the values with which this step began",
           "update a bucket after the last layer that reads its copies",
           ", parameter " + nameOf(*uses[0]));
}

void ValueCheck::checkCopyWrite(const Buffer &buffer,
                                const std::vector<const ParameterUse *> *by) {
  for (const ParameterUse *use : copiesIn(buffer.bytes))
    if (!by || std::find(by->begin(), by->end(), use) == by->end())
      return refuse("a 16-bit copy is overwritten",
                    "buffer '" + buffer.name + "' lies on '" + use->copyName +
                        "'",
                    "no writer but its parameter's update and a downcast",
                    "compile again", ", parameter " + nameOf(*use));
}

void ValueCheck::checkCopiesAtEnd() {
  for (auto [end, use] : byCopy) {
    std::vector<Values::Piece> found = values.in(use->copy);
    bool lacksShards =
        use->copy.begin < kShardSpace &&
        std::any_of(
            found.begin(), found.end(),
            [](const Values::Piece &piece) { return !piece.value->isWhole(); });
    if (stale.count(use) || lacksShards)
      return refuse("a 16-bit copy is stale",
                    "'" + use->copyName +
                        "' has older values than its parameter" +
                        (lacksShards ? " in the shards of other ranks" : ""),
                    lacksShards ? "an all_gather of the copies"
                                : "an update or a downcast that writes it",
                    "the next step would compute with them; compile again",
                    ", parameter " + nameOf(*use));
  }
}

} // namespace partita::check
