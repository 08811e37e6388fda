//===- Certificate.cpp - Ranks and groups of a certificate ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Arithmetic on the grid, and texts for messages.
//
//===----------------------------------------------------------------------===//

#include "Certificate.h"

#include <algorithm>
#include <set>

namespace partita::check {

std::string describe(const RankSet &ranks) {
  std::string text;
  std::size_t shown = 0;
  for (const RankRange &range : ranks) {
    if (shown++ == 4)
      return text + ", ...";
    text += (text.empty() ? "" : ", ") + std::to_string(range.first);
    if (range.first == range.last)
      continue;
    text += "-" + std::to_string(range.last);
    if (range.step != 1)
      text += " by " + std::to_string(range.step);
  }
  return text;
}

std::int64_t countOf(const RankSet &ranks) {
  std::int64_t count = 0;
  for (const RankRange &range : ranks)
    count += (range.last - range.first) / range.step + 1;
  return count;
}

std::string describeStages(const std::vector<int> &stages) {
  std::string text = stages.size() == 1 ? "stage " : "stages ";
  for (std::size_t i = 0; i < stages.size(); ++i)
    text += (i ? ", " : "") + std::to_string(stages[i]);
  return text;
}

std::string describe(const Parts &parts) {
  std::string text = "[";
  std::size_t shown = 0;
  for (const PartRun &run : parts) {
    if (shown)
      text += ", ";
    if (shown++ == 8)
      return text + "...]";
    text += std::to_string(run.elements);
    if (run.times != 1)
      text += " (" + std::to_string(run.times) + " times)";
  }
  return text + "]";
}

bool divides(const Parts &parts, std::int64_t elements, std::int64_t members) {
  for (const PartRun &run : parts) {
    if (run.elements > elements / run.times)
      return false;
    elements -= run.elements * run.times;
    members -= run.times;
  }
  return elements == 0 && members == 0;
}

const char *nameOf(Reduction reduction) {
  const char *const names[] = {"none", "sum", "max", "min", "prod"};
  return names[static_cast<int>(reduction)];
}

bool Action::isMover() const {
  static const std::set<std::string> kernels = {
      "copy",       "spmd.pack",  "spmd.unpack",
      "spmd.slice", "nn.reshape", "nn.transpose",
      "nn.slice",   "nn.concat",  "nn.insert_slice"};
  return kernels.count(name) != 0;
}

bool Action::isSum() const {
  return name == kAccumulateKernel || name == "nn.add" || name == "nn.sub" ||
         name == "nn.neg" || (isLinear && name.starts_with("nn.fused"));
}

bool Action::addsTo(std::size_t write) const {
  auto found = std::partition_point(
      additions.begin(), additions.end(),
      [&](const Addition &addition) { return addition.write < write; });
  return found != additions.end() && found->write == write;
}

std::vector<int> Action::operands() const {
  std::vector<int> all = reads;
  all.insert(all.end(), writes.begin(), writes.end());
  if (buffer >= 0)
    all.push_back(buffer);
  return all;
}

std::int64_t saturatedProduct(std::int64_t count, std::int64_t times) {
  return static_cast<std::int64_t>(
      std::min(double(count) * double(times), 0x1p40));
}

AxisSet Parameter::cutAxes() const {
  AxisSet axes = 0;
  for (const DimCut &dimension : cut)
    for (int axis : dimension.axes)
      axes |= AxisSet(1) << axis;
  return axes;
}

bool Parameter::isHeldBy(int pipeRank) const {
  return std::binary_search(holders.begin(), holders.end(), pipeRank);
}

static std::string microBatchText(int stage, std::int64_t batch) {
  return " of " + (stage < 0 ? "" : describeStages({stage}) + ", ") +
         "micro-batch " + std::to_string(batch);
}

std::string Phase::describe(const FragmentCall &call) const {
  const Fragment &fragment = fragments[call.fragment];
  if (isPipelined && fragment.kind == FragmentKind::update)
    return "update after micro-batch " + std::to_string(microBatches - 1);
  if (fragment.name.empty() || !fragment.takesMicroBatch())
    return fragment.name;
  return fragment.name + microBatchText(fragment.stage, call.batch);
}

std::string Phase::describe(const Message &message, std::int64_t shift) const {
  return (message.isSend ? "send" : "receive") +
         microBatchText(channels.at(message.channel).stage,
                        message.batch + shift) +
         " on channel " + std::to_string(message.channel);
}

std::int64_t Buffer::elements() const { return bytes.size() / widthOf(type); }

std::string RankClass::describe(const Bytes &bytes) const {
  auto text = [](const Bytes &range) {
    return "bytes " + std::to_string(range.begin) + " to " +
           std::to_string(range.end);
  };
  for (const Shard &shard : shards)
    if (shard.whole.overlaps(bytes))
      return text(bytes.movedBy(-shard.whole.begin)) + " of '" + shard.name +
             "'";
  if (host > 0 && bytes.begin >= kHostArena)
    return text(bytes.movedBy(-kHostArena)) + " of the host";
  return text(bytes);
}

const Phase *RankClass::findPhase(const std::string &wanted) const {
  for (const Phase &phase : phases)
    if (phase.name == wanted)
      return &phase;
  return nullptr;
}

int Certificate::pipeRankOf(std::int64_t rank) const {
  auto next = std::partition_point(
      pipeRanks.begin(), pipeRanks.end(),
      [&](const PipeRank &each) { return each.first <= rank; });
  return static_cast<int>(next - pipeRanks.begin()) - 1;
}

std::int64_t Certificate::coordinate(std::int64_t rank, int axis) const {
  int pipeRank = pipeRankOf(rank);
  const PipeRank &own = pipeRanks[pipeRank];
  if (!(own.axes >> axis & 1))
    return axis == 0 ? pipeRank : 0;
  AxisSet later = own.axes >> (axis + 1) << (axis + 1);
  return (rank - own.first) / groupSize(later) % grid[axis].size;
}

std::string Certificate::describe(AxisSet axes) const {
  std::string text = "[";
  for (std::size_t i = 0; i < grid.size(); ++i)
    if (axes >> i & 1)
      text += (text.size() > 1 ? ", " : "") + grid[i].name;
  return text + "]";
}

AxisSet Certificate::significant(AxisSet axes) const {
  for (std::size_t i = 0; i < grid.size(); ++i)
    if (grid[i].size == 1)
      axes &= ~(AxisSet(1) << i);
  return axes;
}

std::int64_t Certificate::groupSize(AxisSet axes) const {
  std::int64_t product = 1;
  for (std::size_t i = 0; i < grid.size(); ++i)
    if (axes >> i & 1)
      product *= grid[i].size;
  return product;
}

std::int64_t Certificate::leaderOf(std::int64_t rank, AxisSet axes) const {
  const PipeRank &own = pipeRanks[pipeRankOf(rank)];
  const PipeRank &leading = axes & pipeAxis() ? pipeRanks.front() : own;
  std::int64_t leader = leading.first, stride = 1;
  rank -= own.first;
  for (std::size_t i = grid.size(); i-- > 0;) {
    std::int64_t size = own.axes >> i & 1 ? grid[i].size : 1;
    if (leading.axes >> i & 1) {
      leader += axes >> i & 1 ? 0 : rank % size * stride;
      stride *= grid[i].size;
    }
    rank /= size;
  }
  return leader;
}

std::int64_t Certificate::memberIndex(std::int64_t rank, AxisSet axes) const {
  const PipeRank &own = pipeRanks[pipeRankOf(rank)];
  std::int64_t index = 0, stride = 1;
  rank -= own.first;
  for (std::size_t i = grid.size(); i-- > 0;) {
    std::int64_t size = own.axes >> i & 1 ? grid[i].size : 1;
    if (axes >> i & 1) {
      index += rank % size * stride;
      stride *= size;
    }
    rank /= size;
  }
  return index;
}

std::int64_t Certificate::groupsOver(AxisSet axes) const {
  return gridRanks() / groupSize(axes);
}

std::int64_t Certificate::leaderOfGroup(std::int64_t group,
                                        AxisSet axes) const {
  std::int64_t leader = 0, stride = 1;
  for (std::size_t i = grid.size(); i-- > 0;) {
    if (!(axes >> i & 1)) {
      leader += group % grid[i].size * stride;
      group /= grid[i].size;
    }
    stride *= grid[i].size;
  }
  return leader;
}

std::int64_t Certificate::serversOf(std::int64_t group, AxisSet axes) const {
  std::int64_t groups = groupsOver(axes);
  return servers < groups ? 1 : (servers - group + groups - 1) / groups;
}

std::int64_t Certificate::servedBy(std::int64_t rank, AxisSet axes) const {
  std::int64_t groups = groupsOver(axes), server = rank - gridRanks();
  return servers < groups ? (groups - server + servers - 1) / servers : 1;
}

std::int64_t Certificate::groupOf(std::int64_t rank, AxisSet axes,
                                  std::int64_t place) const {
  if (rank < gridRanks())
    return memberIndex(rank, ~axes);
  std::int64_t groups = groupsOver(axes), server = rank - gridRanks();
  return servers < groups ? server + place * servers : server % groups;
}

std::int64_t widthOf(const std::string &type) {
  if (type == "i1" || type == "i8" || type == "ui8")
    return 1;
  if (type == "f16" || type == "bf16" || type == "i16" || type == "ui16")
    return 2;
  if (type == "f32" || type == "i32" || type == "ui32")
    return 4;
  if (type == "f64" || type == "i64" || type == "ui64" || type == "index")
    return 8;
  return 0;
}

} // namespace partita::check
