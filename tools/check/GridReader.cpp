//===- GridReader.cpp - The ranks of a certificate ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "GridReader.h"

#include <algorithm>
#include <functional>

namespace partita::check {

constexpr std::size_t kMaxStages = 1024;

/// Takes an axis from the pipeline ranks that are not in the list `on`.
static void restrictAxis(const Json &on, AxisSet axis,
                         Certificate &certificate) {
  std::vector<int> listed =
      readPipeRanks(on, "the end of an axis", certificate);
  for (PipeRank &each : certificate.pipeRanks)
    each.axes &= ~axis;
  for (int pipeRank : listed)
    certificate.pipeRanks[pipeRank].axes |= axis;
}

/// Numbers the ranks over the axes read so far, and returns their count.
static std::int64_t numberRanks(Certificate &certificate) {
  certificate.workers = 0;
  for (PipeRank &each : certificate.pipeRanks) {
    each.first = certificate.workers;
    certificate.workers += certificate.groupSize(each.axes);
  }
  return certificate.workers;
}

void readPlacement(const Json &value, Certificate &certificate) {
  Members members(value, "\"pipeline\"");
  const Json &list = members.take("placement");
  auto placement = readTuple(list, 2, kMaxStages, "the placement");
  std::vector<PipeRank> &pipeRanks = certificate.pipeRanks;
  certificate.stages = static_cast<int>(placement.size());
  for (int stage = 0; stage < certificate.stages; ++stage) {
    std::size_t pipeRank =
        readIndex(list.elements[stage], "pipeline rank", placement.size());
    pipeRanks.resize(std::max(pipeRanks.size(), pipeRank + 1));
    pipeRanks[pipeRank].stages.push_back(stage);
  }
  for (PipeRank &each : pipeRanks) {
    if (each.stages.empty() || pipeRanks.size() < 2)
      refuse(list, "stages must use the pipeline ranks 0, 1 and so on "
                   "without a gap");
    each.axes &= ~certificate.pipeAxis();
  }
  members.finish();
}

std::vector<int> readPipeRanks(const Json &list, const std::string &what,
                               const Certificate &certificate) {
  std::vector<int> pipeRanks;
  for (const Json &entry : require(list, Json::Kind::array, what).elements)
    pipeRanks.push_back(
        readIndex(entry, "pipeline rank", certificate.pipeRanks.size()));
  if (pipeRanks.empty() ||
      std::adjacent_find(pipeRanks.begin(), pipeRanks.end(),
                         std::greater_equal<>()) != pipeRanks.end())
    refuse(list, what + " must list pipeline ranks in increasing order");
  return pipeRanks;
}

void readGrid(Members &members, Certificate &certificate) {
  std::vector<Axis> &grid = certificate.grid;
  for (const Json &entry : members.list("grid")) {
    require(entry, Json::Kind::array, "an axis");
    bool isRagged =
        entry.elements.size() == 3 && certificate.hasStages() && !grid.empty();
    if (entry.elements.size() != 2 && !isRagged)
      refuse(entry, "an axis must be [name, size]");
    Axis axis;
    axis.name = readText(entry.elements[0], "the name of an axis");
    axis.size = readNumber(entry.elements[1], "the size of an axis", 1);
    for (const Axis &other : grid)
      if (other.name == axis.name)
        refuse(entry, "axis \"" + axis.name + "\" is given twice");
    if (grid.size() == kMaxAxes)
      refuse(entry, "the grid has more than 31 axes");
    if (isRagged)
      restrictAxis(entry.elements[2], AxisSet(1) << grid.size(), certificate);
    grid.push_back(axis);
    if (axis.size > kMaxRanks || numberRanks(certificate) > kMaxRanks)
      refuse(entry,
             "the grid has more than " + std::to_string(kMaxRanks) + " ranks");
  }
  auto pipeRanks = static_cast<std::int64_t>(certificate.pipeRanks.size());
  if (certificate.hasStages() && (grid.empty() || grid[0].size != pipeRanks))
    refuse(members.take("grid"), "the first axis must count the " +
                                     std::to_string(pipeRanks) +
                                     " pipeline ranks");
  certificate.servers = members.number("servers");
  if (certificate.allRanks() > kMaxRanks)
    refuse(members.take("servers"),
           "there are more than " + std::to_string(kMaxRanks) + " ranks");
  if (certificate.hasStages() && certificate.servers > 0)
    refuse(members.take("servers"), "a pipeline has no servers");
}

} // namespace partita::check
