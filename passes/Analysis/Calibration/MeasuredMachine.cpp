//===- MeasuredMachine.cpp - Machines from the times of their ranks -------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Calibration/MeasuredMachine.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "runtime/io/Json.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"
#include <cmath>
#include <map>
#include <nlohmann/json.hpp>
#include <numeric>

namespace partita::cost {

namespace {

using llvm::StringRef;

/// Devices whose times and memories differ by less are alike.
constexpr double kAlike = 1.1;

/// One device of a machine.
struct Member {
  /// Its figures and profile. Cores are those of `devicesOfNode` devices.
  DeviceGroup group;
  int64_t node = 0;
  /// Members of different families are never alike.
  std::string family;
  int64_t devicesOfNode = 1;
};

bool areAlike(const Member &a, const Member &b) {
  auto isNear = [](double ratio) {
    return std::max(ratio, 1 / ratio) < kAlike;
  };
  if (a.family != b.family ||
      !isNear(a.group.kind.memory / b.group.kind.memory))
    return false;
  double logs = 0;
  for (auto [samples, seconds] : a.group.profile.points)
    logs += std::log(measuredSeconds(b.group.profile, samples) / seconds);
  return isNear(std::exp(logs / double(a.group.profile.points.size())));
}

/// One device for several that are alike: mean times, the least memory and the
/// slowest host link.
DeviceGroup meanOf(llvm::ArrayRef<const Member *> alike) {
  DeviceGroup mean = alike.front()->group;
  for (StepProfile::Point &point : mean.profile.points) {
    point.seconds = 0;
    for (const Member *member : alike)
      point.seconds += measuredSeconds(member->group.profile, point.samples) /
                       double(alike.size());
  }
  for (const Member *member : alike) {
    mean.kind.memory = std::min(mean.kind.memory, member->group.kind.memory);
    mean.hostLink = std::min(mean.hostLink, member->group.hostLink);
  }
  return mean;
}

/// Replaces the groups of a machine by those of `members`, in their order.
void regroup(llvm::ArrayRef<Member> members, Machine &machine) {
  // Neighbours on one node that are alike.
  struct Run {
    size_t kind;
    int64_t devices;
    bool operator==(const Run &other) const {
      return kind == other.kind && devices == other.devices;
    }
  };
  struct Node {
    std::vector<Run> runs;
    std::string host;
    double cores = 0;
  };
  std::vector<std::vector<const Member *>> kinds;
  std::vector<Node> nodes;
  for (const Member &member : members) {
    size_t kind = llvm::find_if(kinds,
                                [&](const auto &alike) {
                                  return areAlike(*alike.front(), member);
                                }) -
                  kinds.begin();
    kinds.resize(std::max(kinds.size(), kind + 1));
    kinds[kind].push_back(&member);
    if (nodes.empty() || (&member)[-1].node != member.node)
      nodes.push_back({{}, member.group.host});
    Node &node = nodes.back();
    if (node.runs.empty() || node.runs.back().kind != kind)
      node.runs.push_back({kind, 0});
    ++node.runs.back().devices;
    node.cores += double(member.group.cores) / double(member.devicesOfNode);
  }
  // New names must differ from those that later nodes keep, too.
  const Machine before = machine;
  machine.groups.clear();
  for (auto node = nodes.begin(); node != nodes.end();) {
    std::string host = node->host;
    // The space keeps this name from being taken for one of --hosts.
    if (host.empty() && node->runs.size() > 1)
      host =
          before.unusedHostName("node " + std::to_string(node - nodes.begin()));
    auto end =
        std::find_if(std::next(node), nodes.end(), [&](const Node &other) {
          return !host.empty() || other.runs != node->runs;
        });
    for (const Run &run : node->runs) {
      DeviceGroup &group = machine.groups.emplace_back(meanOf(kinds[run.kind]));
      if (group.isHost())
        group.cores = std::max<int64_t>(std::llround(node->cores), 1);
      group.host = host;
      group.devices = run.devices;
      group.nodes = end - node;
      group.containers = std::gcd(group.containers, group.nodes);
    }
    node = end;
  }
}

double numberOr(const Json &object, std::string_view key, double fallback) {
  return realOf(memberOf(object, key)).value_or(fallback);
}

int64_t integerOr(const Json &object, std::string_view key, int64_t fallback) {
  return integerOf(memberOf(object, key)).value_or(fallback);
}

LinkKind profiledLink(const Json &link, Sharing sharing) {
  if (!link.is_object())
    return {};
  return {"measured",
          {numberOr(link, "latency", 0), 1 / numberOr(link, "bandwidth", 1)},
          "measured",
          sharing};
}

/// The objects in an array of `parent`.
std::vector<Json> objectsOf(const Json &parent, std::string_view key) {
  std::vector<Json> objects;
  if (const Json &array = memberOf(parent, key); array.is_array())
    llvm::copy_if(array, std::back_inserter(objects),
                  std::mem_fn(&Json::is_object));
  return objects;
}

} // namespace

std::optional<Machine> profiledMachine(StringRef json, DeviceType type,
                                       StringRef workload,
                                       PassEstimate estimate) {
  const Json all = jsonOrNull(json);
  std::vector<Member> members;
  for (const Json &rank : objectsOf(all, "ranks")) {
    Member &member = members.emplace_back();
    DeviceGroup &group = member.group;
    group.kind.name = stringOrEmpty(memberOf(rank, "device"));
    group.kind.memory = numberOr(rank, "memory", 0);
    group.cores = group.threads = integerOr(rank, "threads", 0);
    group.hostLink = numberOr(rank, "host_link", 0);
    group.profile.model = workload.str();
    for (const Json &time : objectsOf(rank, "times"))
      group.profile.points.push_back(
          {integerOr(time, "samples", 1), numberOr(time, "seconds", 0)});
    if (group.profile.points.empty())
      return std::nullopt;
    // Fewer samples take longer only by noise.
    double longest = INFINITY;
    for (StepProfile::Point &point : llvm::reverse(group.profile.points))
      longest = point.seconds = std::min(point.seconds, longest);
    member.node = integerOr(rank, "node", 0);
    member.family = group.kind.name + " " + std::to_string(group.threads);
  }
  if (members.empty())
    return std::nullopt;
  Machine machine;
  machine.inside = profiledLink(memberOf(all, "inside"), Sharing::device);
  machine.between = profiledLink(memberOf(all, "between"), Sharing::node);
  regroup(members, machine);
  for (DeviceGroup &group : machine.groups) {
    const DeviceKind *preset =
        type == DeviceType::cuda
            ? findProduct(group.kind.name, group.kind.memory)
            : nullptr;
    DeviceKind kind = preset ? *preset : nominalMachine(1, type).groups[0].kind;
    if (!preset) {
      auto [samples, seconds] = group.profile.points.back();
      double speed = estimate(kind, samples) / seconds;
      kind.name = group.kind.name;
      kind.source = "measured";
      kind.flops *= speed;
      kind.bandwidth *= speed;
    }
    kind.memory = group.kind.memory;
    group.kind = kind;
  }
  return machine;
}

llvm::Expected<RunSpeeds> readSpeeds(StringRef metrics) {
  RunSpeeds speeds;
  std::map<int64_t, RunSpeeds::Rank> latest;
  for (StringRef line : llvm::split(metrics, '\n')) {
    if (!line.contains("\"ranks\""))
      continue;
    const Json end = jsonOrNull(line);
    if (objectsOf(end, "ranks").empty())
      continue;
    speeds.arenaBytes = numberOr(end, "planned_arena_bytes", 0);
    for (auto &[device, rank] : latest)
      rank.isFromEarlierStart = true;
    for (const Json &rank : objectsOf(end, "ranks")) {
      constexpr int64_t kMostDevices = 1 << 20;
      int64_t device = integerOr(rank, "device", -1);
      double trips = numberOr(rank, "micro_steps", 0);
      double samples = numberOr(rank, "samples", -1);
      double seconds = numberOr(rank, "compute_seconds", -1);
      if (device < 0 || device >= kMostDevices || trips < 1 || samples < 0 ||
          samples > INT32_MAX || seconds < 0 || seconds > 1e9)
        return llvm::createStringError(
            "an entry of 'ranks' lacks a valid 'device', 'samples', "
            "'micro_steps' or 'compute_seconds'");
      if (samples > 0 && seconds > 0)
        latest[device] = {device, stringOrEmpty(memberOf(rank, "host")),
                          samples / trips, seconds / trips};
    }
  }
  llvm::append_range(speeds.ranks, llvm::make_second_range(latest));
  if (!speeds.ranks.empty())
    return speeds;
  return llvm::createStringError(
      "no line has the times of 'ranks', which a run writes when it ends or "
      "is stopped by Ctrl-C or SIGTERM");
}

Machine machineOfRun(const RunSpeeds &speeds, DeviceType type) {
  Machine machine = nominalMachine(1, type);
  machine.name = "the hosts of the run";
  DeviceGroup node = machine.groups.front();
  node.devices = 0;
  // The next plan may give a fast rank a larger share.
  node.kind.memory = std::max(node.kind.memory, 2 * speeds.arenaBytes);
  machine.groups.clear();
  std::optional<StringRef> previous;
  for (const RunSpeeds::Rank &rank : speeds.ranks) {
    if (std::exchange(previous, rank.host) != StringRef(rank.host))
      machine.groups.push_back(node);
    machine.groups.back().devices += rank.device + 1 - machine.devices();
  }
  return machine;
}

llvm::Error applySpeeds(const RunSpeeds &speeds, Machine &machine) {
  std::vector<Member> members;
  int64_t node = 0;
  for (auto [index, group] : llvm::enumerate(machine.groups)) {
    node -= group.nodes - machine.newNodesOf(index);
    for (int64_t i = 0; i < group.nodes; ++i)
      members.insert(
          members.end(), group.devices,
          {group, node++, std::to_string(index), machine.devicesOfNode(group)});
  }
  double operations = 0, measured = 0;
  for (const RunSpeeds::Rank &rank : speeds.ranks) {
    if (rank.device >= machine.devices()) {
      if (rank.isFromEarlierStart)
        continue;
      return llvm::createStringError(
          "the run used device " + std::to_string(rank.device) +
          ", but the machine has " + std::to_string(machine.devices()) +
          " devices; give the --machine of that run");
    }
    DeviceGroup &device = members[rank.device].group;
    if (device.profile.points.empty())
      device.profile.points = {
          {std::max<int64_t>(std::llround(rank.samples), 1), 1}};
    double factor =
        rank.seconds / measuredSeconds(device.profile, rank.samples);
    for (StepProfile::Point &point : device.profile.points)
      point.seconds *= factor;
    operations += device.kind.flops * rank.seconds / rank.samples;
    ++measured;
  }
  int64_t samples = std::max<int64_t>(std::llround(speeds.ranks[0].samples), 1);
  for (Member &member : members)
    if (member.group.profile.points.empty())
      member.group.profile.points = {
          {samples,
           double(samples) * operations / measured / member.group.kind.flops}};
  regroup(members, machine);
  return llvm::Error::success();
}

} // namespace partita::cost
