//===- ExpertValues.cpp - Rows that stay with their experts ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A routed matmul may leave its result unreduced. Each rank then has the right
// values only in the rows of its own experts, and so it has in all that is
// computed from them. That ends at a routed matmul with the same shards, which
// reads no other row. A loop that skips the rows of other experts makes such a
// value too.
//
//===----------------------------------------------------------------------===//

#include "ValueCheck.h"

namespace partita::check {

int ValueCheck::followOwnRows(const Action &action) {
  if (certificate.expertShards.empty())
    return -1;
  bool isCall = action.kind == ActionKind::call;
  int found = -1;
  std::string name;
  bool isMixed = false;
  // A part of a bucket may lie on the begin of a longer, older temporary.
  auto isRemnant = [&](const Value &value) {
    if (value.buffer < 0 ||
        phase.buffers[value.buffer].purpose != Purpose::temporary)
      return false;
    std::vector<Values::Piece> pieces =
        values.in(phase.buffers[value.buffer].bytes);
    return !pieces.empty() && pieces.front().value->buffer != value.buffer;
  };
  for (int index : isCall ? std::vector{action.buffer} : action.reads)
    values.forEach(
        phase.buffers[index].bytes, [&](const Bytes &, const Value &value) {
          // Gaps of buckets may hold what an earlier buffer has left
          // there.
          if (value.ownRows < 0 ||
              (phase.buffers[index].purpose == Purpose::bucket &&
               (isLeftInGap(phase.buffers[index], value) || isRemnant(value))))
            return;
          isMixed |= found >= 0 && found != value.ownRows;
          found = value.ownRows;
          name = phase.buffers[index].name;
        });
  if (found < 0)
    return action.keepsOwnRows ? action.expertShards : -1;

  AxisSet axes = 0;
  for (int axis : certificate.expertShards[found].axes)
    axes |= AxisSet(1) << axis;
  bool isRouted = action.name.starts_with("nn.routed_matmul");
  bool isKept = updatedBy.count(at) > 0;
  for (int index : action.writes)
    isKept |= phase.buffers[index].purpose == Purpose::result ||
              phase.buffers[index].purpose == Purpose::variable;
  const char *misuse = nullptr;
  if (isMixed ||
      ((isRouted || action.expertShards >= 0) && action.expertShards != found))
    misuse = "rows of one shard of experts meet another shard";
  else if (action.kind == ActionKind::transfer ||
           (isCall && (action.axes & axes)))
    misuse = "rows that stay with their experts are sent to other ranks";
  else if (isKept && !isRouted)
    misuse = "rows that stay with their experts become a result";
  if (misuse)
    refuse(
        misuse,
        "'" + name + "' is right only for this rank's experts over " +
            axesText(axes),
        "a routed matmul with the same shards",
        "reduce the rows first, or split all projections of the layer alike");
  return !isRouted || action.keepsOwnRows ? found : -1;
}

} // namespace partita::check
