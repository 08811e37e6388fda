//===- Placement.cpp - Ranks on hosts -------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Hosts/Placement.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"

namespace partita::launch {

std::string parseHosts(llvm::StringRef text, HostList &hosts) {
  hosts.clear();
  for (llvm::StringRef item : llvm::split(text, ',')) {
    llvm::StringRef name = item.split(':').first.trim();
    // mpirun puts these names into shell commands.
    if (name.empty() || !llvm::isAlnum(name.front()) ||
        !llvm::all_of(name, [](char c) {
          return llvm::isAlnum(c) || llvm::StringRef("._-").contains(c);
        }))
      return "host names or IPv4 addresses, such as a:2,b:2; a user name goes "
             "into --ssh";
    int64_t slots = 0;
    if (item.contains(':') &&
        (item.split(':').second.trim().getAsInteger(10, slots) || slots < 1 ||
         slots > plan::kMaxRanks))
      return "a positive number of ranks after ':', such as a:2,b:2";
    auto same = llvm::find_if(hosts, [&](const HostSlots &host) {
      return name.equals_insensitive(host.name);
    });
    if (same == hosts.end())
      hosts.push_back({name.str(), slots, int64_t(hosts.size())});
    else
      same->slots =
          std::max<int64_t>(same->slots, 1) + std::max<int64_t>(slots, 1);
  }
  return "";
}

std::string printHosts(const HostList &hosts) {
  std::string text;
  for (const HostSlots &host : hosts)
    text += (text.empty() ? "" : ",") + host.name + ":" +
            std::to_string(host.slots);
  return text;
}

static int64_t slotsOf(const HostList &hosts) {
  int64_t slots = 0;
  for (const HostSlots &host : hosts)
    slots += host.slots;
  return slots;
}

int64_t fixedWorkers(const PipelineOptions &options) {
  std::optional<plan::Plan> plan = options.givenPlan();
  bool isFixed = options.ranks || llvm::any_of(options.grid, llvm::isDigit) ||
                 (options.layout && !options.layout->isOpen()) ||
                 (plan && !plan->grid.axes.empty()) ||
                 !options.merged().pipeline.widths.empty();
  return isFixed ? planner::ranksAskedFor(options) : 0;
}

/// Returns the devices of the node that begins with device `first`. A machine
/// file may also have a host with several kinds of device as several nodes
/// without a `host`, so those of other groups are added until there are
/// `slots`.
static std::vector<int64_t> devicesOfHost(const cost::Machine &machine,
                                          int64_t first, int64_t slots) {
  std::vector<int64_t> devices;
  const cost::DeviceGroup *previous = nullptr;
  while (first < machine.devices() &&
         int64_t(devices.size()) < std::max<int64_t>(slots, 1)) {
    const cost::DeviceGroup &group =
        machine.groups[cost::placeOf(machine, first).group];
    if (previous &&
        (previous == &group || !previous->host.empty() || !group.host.empty()))
      break;
    previous = &group;
    for (int64_t i = machine.devicesOfNode(group); i > 0; --i)
      devices.push_back(first++);
  }
  return devices;
}

/// Returns a usage error if the machine has a host called `name`, but that is
/// not the node with device `first`. Its ranks would get the plan for other
/// cards.
static std::string checkOrder(const cost::Machine &machine,
                              const std::string &name, int64_t first) {
  auto isNamed = [&](const cost::DeviceGroup &group) {
    return llvm::StringRef(group.host).equals_insensitive(name);
  };
  const cost::DeviceGroup &taken =
      machine.groups[cost::placeOf(machine, first).group];
  if (isNamed(taken) || llvm::none_of(machine.groups, isNamed))
    return "";
  return llvm::formatv("--hosts has {0} where --machine has a node with {1}, "
                       "and not its host '{0}'; "
                       "name the hosts in the order of the machine file",
                       name, taken.kind.name);
}

std::string assignSlots(HostList &hosts, PipelineOptions &options) {
  if (hosts.empty())
    return "";
  const std::optional<cost::Machine> &machine = options.machine;
  if (machine && machine->nodes() < int64_t(hosts.size()))
    return llvm::formatv(
        "--hosts names {0} hosts, expected at most the {1} nodes of --machine",
        hosts.size(), machine->nodes());
  int64_t workers = fixedWorkers(options),
          extra = options.merged().extraRanks();
  int64_t fewest = workers ? workers : options.leastRanks();
  int64_t ranks = std::max<int64_t>(fewest, 1) + extra;
  int64_t open =
      llvm::count_if(hosts, [](const HostSlots &host) { return !host.slots; });
  int64_t taken = 0;
  for (HostSlots &host : hosts) {
    if (machine) {
      if (std::string problem = checkOrder(*machine, host.name, taken);
          !problem.empty())
        return problem;
      host.devices = devicesOfHost(*machine, taken, host.slots);
      auto devices = int64_t(host.devices.size());
      taken += devices;
      if (devices == 0)
        return "the hosts before " + host.name +
               " in --hosts take all devices of --machine";
      if (host.slots > devices)
        return llvm::formatv("--hosts gives {0} ranks to {1}, expected at most "
                             "the {2} devices of its node in --machine",
                             host.slots, host.name, devices);
      host.slots = host.slots ? host.slots : devices;
    } else if (!host.slots) {
      host.slots = std::max<int64_t>(
          1, llvm::divideCeilSigned(ranks - slotsOf(hosts), open--));
    }
  }
  if (ranks > slotsOf(hosts))
    return llvm::formatv(
        "the job has {0} ranks, expected at most the {1} of --hosts {2}", ranks,
        slotsOf(hosts), printHosts(hosts));
  options.ranks = workers ? workers : slotsOf(hosts) - extra;
  options.ranksAreLimit = !workers;
  return "";
}

/// The nodes of `machine` that are `hosts`.
static cost::Machine machineOf(const HostList &hosts,
                               const cost::Machine &machine) {
  std::vector<int64_t> devices;
  for (const HostSlots &host : hosts)
    llvm::append_range(devices,
                       llvm::ArrayRef(host.devices).take_front(host.slots));
  return cost::selectDevices(machine, devices);
}

/// The hosts with a slot for each of `devices`, which count the devices of
/// `machine`, or without one the slots. Nothing if a slot is missing.
static std::optional<HostList> hostsOf(llvm::ArrayRef<int64_t> devices,
                                       const HostList &hosts,
                                       const cost::Machine *machine) {
  HostList used;
  int64_t first = 0;
  for (HostSlots host : hosts) {
    int64_t own = machine ? int64_t(host.devices.size()) : host.slots;
    for (int64_t i = 0; i < own; ++i)
      if (llvm::is_contained(devices, machine ? host.devices[i] : first + i))
        host.taken.push_back(i);
    llvm::erase_if(host.devices, [&](int64_t device) {
      return !llvm::is_contained(devices, device);
    });
    first += host.slots;
    host.slots = std::min(host.slots, int64_t(host.taken.size()));
    if (host.slots && host.taken.back() + 1 == host.slots)
      host.taken.clear();
    if (host.slots)
      used.push_back(host);
  }
  return slotsOf(used) == int64_t(devices.size()) ? std::optional(used)
                                                  : std::nullopt;
}

/// For each of `devices`, its place among them in ascending order.
static std::vector<int64_t> placesAmong(llvm::ArrayRef<int64_t> devices) {
  std::vector<int64_t> sorted = devices, places;
  llvm::sort(sorted);
  places.reserve(devices.size());
  for (int64_t device : devices)
    places.push_back(llvm::lower_bound(sorted, device) - sorted.begin());
  return places;
}

HostList hostsFor(const Placement &placement, const plan::Plan &compiled) {
  HostList hosts = placement.hosts;
  // The machine of a placement has a device for each slot, and no other.
  if (!compiled.devices.empty())
    hosts =
        hostsOf(compiled.devices, hosts, /*machine=*/nullptr).value_or(hosts);
  // Processes start in the order of the devices; see Program::devices.
  auto rankAt = llvm::to_vector(llvm::seq(slotsOf(hosts)));
  if (compiled.devices.size() == rankAt.size())
    for (auto [rank, place] : llvm::enumerate(placesAmong(compiled.devices)))
      rankAt[place] = int64_t(rank);
  auto next = rankAt.begin();
  for (HostSlots &host : hosts) {
    host.ranks.assign(next, next + host.slots);
    next += host.slots;
  }
  return hosts;
}

Placement placeRanks(const HostList &all, const PipelineOptions &options) {
  Placement placement{options};
  if (all.empty())
    return placement;
  std::optional<HostList> hosts = all;
  std::optional<plan::Plan> plan = options.givenPlan();
  bool choseDevices = plan && !plan->devices.empty();
  if (choseDevices) {
    hosts = hostsOf(plan->devices, all,
                    options.machine ? &*options.machine : nullptr);
    // The machine is about to lose all other devices.
    plan->devices = placesAmong(plan->devices);
    if (llvm::is_sorted(plan->devices))
      plan->devices.clear();
    if (hosts)
      placement.options.decisions = std::make_shared<plan::Plan>(*plan);
  }
  int64_t ranks = options.ranks + options.merged().extraRanks();
  if (!hosts || ranks > slotsOf(*hosts)) {
    hosts = all;
    ranks = slotsOf(all);
    // Without the search, nobody would cut the model of a plan file again.
    if (dist::PipelineChoice &stages = placement.options.pipeline;
        plan && options.search == planner::SearchMode::off &&
        stages.numStages() == 0 && plan->pipeline.hasStages())
      stages.stages = plan->pipeline.numPipeRanks();
    placement.dropped = placement.options.shrinkTo(ranks);
    if (!placement.dropped.empty() &&
        options.search == planner::SearchMode::automatic)
      placement.options.search = planner::SearchMode::on;
    // What a plan left out may be too slow; a user's count asks for all.
    placement.options.ranksAreLimit |= choseDevices;
  }
  for (HostSlots host : *hosts) {
    host.slots = std::min(host.slots, ranks);
    ranks -= host.slots;
    if (host.slots)
      placement.hosts.push_back(host);
  }
  if (options.machine)
    placement.options.machine = machineOf(placement.hosts, *options.machine);
  return placement;
}

} // namespace partita::launch
