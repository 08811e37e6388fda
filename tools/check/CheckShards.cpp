//===- CheckShards.cpp - Buckets of which a rank has one part -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The other proofs treat a shard as a whole bucket outside the arena. That is
// sound if nothing else lies on its real bytes, if these hold the rank's part,
// and if whatever touches it means exactly that part.
//
//===----------------------------------------------------------------------===//

#include "Checks.h"

#include <algorithm>

namespace partita::check {

namespace {

class ShardCheck {
public:
  ShardCheck(const Certificate &certificate, const RankClass &in,
             Report &report)
      : certificate(certificate), in(in), report(report) {}

  void run() {
    for (const Shard &shard : in.shards) {
      checkDivision(shard);
      checkTensors(shard);
      claimBytes(shard);
    }
    for (const Phase &phase : in.phases) {
      for (const Buffer &buffer : phase.buffers)
        if (buffer.shard < 0)
          checkApart(buffer.name, buffer.extent(), &phase);
      for (std::size_t i = 0; i < phase.actions.size(); ++i)
        for (int index : phase.actions[i].operands())
          checkUse(phase, static_cast<int>(i), phase.buffers[index]);
    }
  }

private:
  std::string where(const Shard &shard) const {
    return placeOf(in, nullptr) + ", shard '" + shard.name + "'";
  }

  std::string divisionText(const Parts &parts, AxisSet axes) const {
    return "parts " + describe(parts) + " over " + certificate.describe(axes);
  }

  /// One rank of the class for each place that it takes in groups over `axes`.
  const std::map<std::int64_t, std::int64_t> &membersOver(AxisSet axes) {
    auto [it, isNew] = members.try_emplace(axes);
    if (isNew)
      forEachRank(in.ranks, [&, &found = it->second](std::int64_t r) {
        found.insert({certificate.memberIndex(r, axes), r});
      });
    return it->second;
  }

  void checkDivision(const Shard &shard) {
    std::int64_t width = widthOf(shard.type);
    std::int64_t elements = shard.whole.size() / width * shard.block;
    std::int64_t owners = certificate.groupSize(shard.axes);
    if (in.isServers || !divides(shard.parts, elements, owners))
      return report.add({"shards do not cover their bucket exactly once",
                         where(shard), divisionText(shard.parts, shard.axes),
                         "one part for each of " + std::to_string(owners) +
                             " ranks of the grid, " + std::to_string(elements) +
                             " elements together",
                         "parts come from one table of sizes; compile again"});
    const auto &ranks = membersOver(shard.axes);
    std::int64_t room = shard.place.size() / width * shard.block, end = 0;
    for (const PartRun &run : shard.parts) {
      if (run.elements % shard.block != 0)
        return report.add({"a block with one scale has several owners",
                           where(shard), divisionText(shard.parts, shard.axes),
                           "multiples of " + std::to_string(shard.block),
                           "compile again"});
      auto owner = ranks.lower_bound(end);
      end += run.times;
      if (run.elements > room && owner != ranks.end() && owner->first < end)
        return report.add(
            {"a shard buffer is too small for a rank's part",
             where(shard) + ", rank " + std::to_string(owner->second),
             std::to_string(room) + " elements",
             "at least " + std::to_string(run.elements),
             "a class allocates the largest part of its ranks"});
    }
  }

  void checkTensors(const Shard &shard) {
    const ShardedTensor *before = nullptr;
    for (const ShardedTensor &tensor : shard.tensors) {
      if (before && before->bytes.overlaps(tensor.bytes))
        report.add({"parameters overlap in a sharded bucket", where(shard),
                    before->name + " and " + tensor.name,
                    "bytes of their own for every parameter of a bucket",
                    "compile again"});
      if (AxisSet axes = certificate.significant(tensor.cut & shard.axes))
        report.add({"a parameter is sharded among ranks that have different "
                    "parts of it",
                    where(shard) + ", parameter " + tensor.name,
                    "cut and sharded over " + certificate.describe(axes),
                    "owners that compute with the same values",
                    "shard over the axes that divide the samples"});
      before = &tensor;
    }
  }

  void claimBytes(const Shard &shard) {
    if (shard.place.size() == 0)
      return;
    if (shard.place.end > in.persistentEnd(shard.place))
      report.add({"a shard lies among the temporaries", where(shard),
                  "it ends at byte " + std::to_string(shard.place.end),
                  "at most " + std::to_string(in.persistentEnd(shard.place)),
                  "compile again"});
    checkApart(shard.name, shard.place, nullptr);
    claimed[shard.place.end] = &shard;
  }

  void checkApart(const std::string &name, const Bytes &bytes,
                  const Phase *phase) {
    auto next = claimed.upper_bound(bytes.begin);
    if (bytes.size() == 0 || next == claimed.end() ||
        !next->second->place.overlaps(bytes))
      return;
    const Shard &shard = *next->second;
    report.add({"a buffer lies on a shard", placeOf(in, phase),
                "'" + name + "' at " + in.describe(bytes) + ", '" + shard.name +
                    "' at " + in.describe(shard.place),
                "bytes of its own for every shard", "compile again"});
  }

  void checkUse(const Phase &phase, int at, const Buffer &buffer) {
    if (buffer.shard < 0)
      return;
    const Action &action = phase.actions[at];
    const Shard &shard = in.shards[buffer.shard];
    if (buffer.purpose != Purpose::bucket)
      report.add({"a sharded tensor is used where it has no elements",
                  placeOf(in, &phase, at),
                  "'" + buffer.name + "', which lies in '" + shard.name + "'",
                  "a gathered or an unreduced buffer", "compile again"});
    else if (action.kind == ActionKind::call) {
      if ((action.name != "all_reduce" && action.name != "mix") ||
          action.servers > 0 ||
          certificate.significant(action.axes & shard.axes))
        report.add(
            {"a call mixes different shards", placeOf(in, &phase, at),
             action.name + " of '" + shard.name + "' over " +
                 certificate.describe(action.axes),
             "an all_reduce or a mix among replicas, over other axes than " +
                 certificate.describe(shard.axes),
             "gathers and reduce-scatters work on whole buckets"});
    } else if (action.axes != shard.axes || !(action.parts == shard.parts) ||
               action.servers > 0) {
      report.add({"a launch works on another part than its shard holds",
                  placeOf(in, &phase, at),
                  divisionText(action.parts, action.axes),
                  divisionText(shard.parts, shard.axes) + ", as '" +
                      shard.name + "' has",
                  "a part has the same owner wherever it is used"});
    }
  }

  const Certificate &certificate;
  const RankClass &in;
  Report &report;
  std::map<AxisSet, std::map<std::int64_t, std::int64_t>> members;
  /// By the end of their real bytes.
  std::map<std::int64_t, const Shard *> claimed;
};

} // namespace

bool checkShards(const Certificate &certificate, Report &report) {
  Report found;
  for (const RankClass &each : certificate.classes)
    ShardCheck(certificate, each, found).run();
  report.add(found);
  return found.isEmpty();
}

} // namespace partita::check
