//===- RunMachine.cpp - The machine that a run is planned for -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Run/RunMachine.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "runtime/io/File.h"
#include "runtime/text/Quantity.h"
#include "tools/launcher/Run/RunGpus.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"

namespace partita::launch {

/// Whether a detected machine tells the compiler anything that it can use.
static bool isWorthDescribing(const PipelineOptions &options,
                              llvm::ArrayRef<DetectedHost> hosts) {
  // The devices of a plan file are those of the machine that it was made for.
  if (std::optional<plan::Plan> plan = options.givenPlan();
      plan && !plan->devices.empty())
    return false;
  if (hosts.size() > 1)
    return true;
  // Ranks on the cores of one host have neither a network nor unequal devices.
  const DetectedHost &only = hosts.front();
  return options.forGpus ? !only.facts.gpus.empty()
                         : only.ranks == 1 && options.planFile.empty() &&
                               planner::leavesPlanOpen(options);
}

RunMachine::RunMachine(const Training &training, Launcher &launcher,
                       const RunDirectory &run, Fallbacks &fallbacks)
    : training(training), fallbacks(fallbacks), options(training.pipeline) {
  std::vector<DetectedHost> hosts = launcher.detectedHosts();
  if (options.forGpus)
    std::tie(architectures, gpuKinds) = checkGpus(training, hosts);
  if (options.machine || !isWorthDescribing(options, hosts))
    return;
  int64_t threads = 0;
  llvm::to_integer(training.programFlags.find("--threads").value_or(""),
                   threads);
  // The links between hosts are measured over TCP, so no fallback slows them.
  if (!fallbacks.allowsPeerAccess())
    for (DetectedHost &host : hosts) {
      host.facts.nvlinks = 0;
      host.facts.hasPeerAccess = false;
    }
  DetectedMachine detected(hosts, launcher.network(), options.forGpus, threads);
  options.machine = detected.store(run.pathOf(run_files::kMachine));
  std::map<std::string, double> heldBack = fallbacks.heldBack();
  for (cost::DeviceGroup &group : options.machine->groups)
    if (double bytes = heldBack[group.kind.name]; bytes < group.kind.memory)
      group.kind.memory -= bytes;
  int64_t first = 0;
  for (const DetectedHost &host : hosts) {
    auto devices = llvm::seq(first, first + host.ranks);
    devicesOfHosts.emplace_back(devices.begin(), devices.end());
    first += host.ranks;
  }
  if (!options.forGpus && hosts.size() == 1)
    return;
  std::string summary;
  for (const cost::DeviceGroup &group : options.machine->groups)
    summary += llvm::formatv("{0} x {1} with {2}, ", group.size(),
                             group.kind.name, formatBytes(group.kind.memory));
  if (hosts.size() > 1)
    summary += llvm::formatv("{0:F0} Mbit/s between hosts, ",
                             8e-6 / options.machine->between.cost.beta);
  training.say("detected", summary + "in " +
                               joinPath(training.runDirectory, "machine.yaml"));
  for (const std::string &note : detected.notes)
    training.say("note", note);
}

Placement RunMachine::place(HostList hosts) const {
  if (!devicesOfHosts.empty())
    for (HostSlots &host : hosts)
      host.devices = devicesOfHosts[host.node];
  Placement placement = placeRanks(hosts, options);
  std::optional<cost::Machine> &machine = placement.options.machine;
  if (auto known = corrected.find(printHosts(placement.hosts));
      known != corrected.end()) {
    machine = known->second;
  } else if (training.speeds && placement.options.ranks >= options.ranks) {
    // The run that has measured these had all hosts.
    if (!machine)
      machine = cost::machineOfRun(*training.speeds,
                                   options.forGpus ? cost::DeviceType::cuda
                                                   : cost::DeviceType::cpu);
    if (llvm::Error error = cost::applySpeeds(*training.speeds, *machine))
      throw Error("--speeds: " + toString(std::move(error)));
  }
  return placement;
}

bool RunMachine::canRebalance(const Placement &placement) {
  const PipelineOptions &options = placement.options;
  return options.machine && options.planFile.empty() &&
         planner::wantsSearch(options);
}

cost::Machine &RunMachine::correct(const Placement &placement) {
  if (!placement.options.machine)
    throw Error("the run has no machine to correct");
  return corrected[printHosts(placement.hosts)] = *placement.options.machine;
}

void RunMachine::learnSpeeds(const Placement &placement,
                             const std::string &metrics) {
  // Earlier lines may be of other hosts, whose devices had other numbers.
  MappedFile file(metrics);
  llvm::StringRef text = file.text();
  llvm::Expected<cost::RunSpeeds> speeds = cost::readSpeeds(
      text.drop_front(text.rfind('\n', text.rfind("\"ranks\"")) + 1));
  if (llvm::Error error = speeds
                              ? cost::applySpeeds(*speeds, correct(placement))
                              : speeds.takeError())
    throw Error("'" + metrics + "': " + toString(std::move(error)));
}

std::string
RunMachine::learnMemory(const Placement &placement,
                        llvm::ArrayRef<int64_t> devices,
                        llvm::ArrayRef<JobFault::MemoryShortage> shortages) {
  constexpr int kMostShrinkings = 3;
  if (shortages.empty() || !placement.options.machine ||
      shrinkings == kMostShrinkings)
    return "";
  cost::Machine &machine = correct(placement);
  Words changes;
  std::map<std::string, double> heldBack;
  for (auto [rank, room, hadArena] : shortages) {
    // The CUDA context exists by then, but nobody knows how much more NCCL and
    // the libraries would have taken.
    constexpr double kMostShare = 0.2;
    const double usable =
        room - std::ldexp(std::min(cost::kGpuReserve / 2, kMostShare * room),
                          shrinkings);
    cost::DeviceKind &kind =
        machine
            .groups[cost::placeOf(machine, rank < devices.size()
                                               ? devices[rank]
                                               : int64_t(rank))
                        .group]
            .kind;
    if (usable <= 0 || usable >= kind.memory)
      continue;
    changes.push_back(
        llvm::formatv("rank {0} has room for {1} on its GPU, not {2}", rank,
                      formatBytes(usable), formatBytes(kind.memory)));
    // If even the arena did not fit, another program has taken the memory, and
    // may have ended by the next run.
    if (hadArena)
      heldBack[kind.name] = std::max(heldBack[kind.name], kind.memory - usable);
    kind.memory = usable;
  }
  for (const auto &[kind, bytes] : heldBack)
    fallbacks.holdBack(kind, bytes);
  shrinkings += !changes.empty();
  return llvm::join(changes, ", and ");
}

} // namespace partita::launch
