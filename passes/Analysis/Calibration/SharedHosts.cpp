//===- SharedHosts.cpp - Groups that are one host -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Calibration/SharedHosts.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringMap.h"
#include "llvm/Support/FormatVariadic.h"

namespace partita::cost {

/// Copies the field `figure` to those groups of a host that lack it. `members`
/// are the indices of the host's groups, and `key` is the field's name in the
/// machine file. Returns an error if two groups give different values.
template <typename T>
static std::optional<GroupFault>
shareFigure(Machine &machine, llvm::ArrayRef<size_t> members,
            T DeviceGroup::*figure, llvm::StringRef key) {
  T given = {};
  for (size_t index : members) {
    const DeviceGroup &group = machine.groups[index];
    if (group.*figure == T())
      continue;
    if (given != T() && group.*figure != given)
      return GroupFault{
          index,
          llvm::formatv(
              "'{0}' differs from that of an earlier group of the host '{1}'; "
              "it holds for the whole host, so give it once",
              key, group.host)};
    given = group.*figure;
  }
  for (size_t index : members)
    machine.groups[index].*figure = given;
  return std::nullopt;
}

static std::optional<GroupFault> shareFigures(Machine &machine,
                                              llvm::ArrayRef<size_t> members) {
  // GPU groups do not get `cores`, since that would make them count as CPUs.
  auto cpus =
      llvm::to_vector(llvm::make_filter_range(members, [&](size_t index) {
        return machine.groups[index].kind.type != DeviceType::cuda;
      }));
  for (const std::optional<GroupFault> &fault :
       {shareFigure(machine, members, &DeviceGroup::site, "site"),
        shareFigure(machine, members, &DeviceGroup::nodePrice, "node_price"),
        shareFigure(machine, members, &DeviceGroup::hostMemory, "host_memory"),
        shareFigure(machine, members, &DeviceGroup::hostBandwidth,
                    "host_bandwidth"),
        shareFigure(machine, cpus, &DeviceGroup::cores, "cores")})
    if (fault)
      return fault;
  return std::nullopt;
}

std::optional<GroupFault> completeHosts(Machine &machine) {
  llvm::StringMap<std::vector<size_t>> hosts;
  for (auto [index, group] : llvm::enumerate(machine.groups)) {
    if (group.host.empty())
      continue;
    if (group.nodes > 1)
      return GroupFault{
          index,
          llvm::formatv(
              "found {0} nodes on the host '{1}', which is one node; count its "
              "cards with 'devices', and give each further host groups and a "
              "name of its own",
              group.nodes, group.host)};
    // As in DNS, case does not matter. The first spelling stands for all.
    std::vector<size_t> &members = hosts[llvm::StringRef(group.host).lower()];
    if (!members.empty())
      group.host = machine.groups[members.front()].host;
    if (!members.empty() && members.back() + 1 != index)
      return GroupFault{
          index,
          llvm::formatv(
              "another node stands between the groups of the host '{0}'; "
              "devices are "
              "numbered node by node, so move this group up to the others",
              group.host)};
    members.push_back(index);
    if (std::optional<GroupFault> fault = shareFigures(machine, members))
      return fault;
  }
  return std::nullopt;
}

} // namespace partita::cost
