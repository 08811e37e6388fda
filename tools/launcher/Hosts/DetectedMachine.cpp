//===- DetectedMachine.cpp - From hosts to a machine file -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Hosts/DetectedMachine.h"
#include "dialects/Dist/Machine/HostMemory.h"
#include "passes/Analysis/Calibration/MachineFile.h"
#include "passes/Analysis/Calibration/MachineWriter.h"
#include "runtime/io/File.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"

namespace partita::launch {

namespace {

constexpr llvm::StringLiteral kHeading = "# Detected by Partita.\n";

bool isWithin(double factor, double a, double b) {
  return std::max(a, b) <= factor * std::min(a, b);
}

cost::DeviceKind kindOf(const Gpu &gpu, int64_t sharers) {
  cost::DeviceKind kind = gpu.scaledPreset();
  if (!gpu.hasPreset() || cost::computeCapabilityOf(kind) != gpu.capability)
    kind.name =
        gpu.capability > 0
            ? llvm::formatv("{0} (sm_{1})", gpu.name, gpu.capability).str()
            : gpu.name;
  kind.memory = cost::memoryOfGpu(gpu.freeBytes / double(sharers));
  return kind;
}

cost::DeviceGroup coresOf(const DetectedHost &host, int64_t threads) {
  auto has = [&](llvm::StringRef flag) {
    return llvm::is_contained(llvm::split(host.facts.cpu, ' '), flag);
  };
  // A core has two vector units, which multiply and add at once.
  double perCycle = has("avx512f") ? 64 : has("avx2") ? 32 : 16;
  cost::DeviceGroup group;
  group.devices = host.ranks;
  group.cores = host.facts.cores;
  group.threads = threads;
  group.kind = *cost::findDeviceKind("cpu-core");
  group.kind.name = "host-core";
  group.kind.flops = 1e9 * host.facts.gigahertz * perCycle;
  group.kind.memory = host.facts.memoryBytes / double(host.ranks);
  return group;
}

bool areAlike(const cost::DeviceGroup &a, const cost::DeviceGroup &b) {
  constexpr double kMemory = 1.1, kSpeed = 1.25;
  return a.kind.name == b.kind.name && a.cores == b.cores &&
         a.threads == b.threads && a.site == b.site && a.host == b.host &&
         isWithin(kMemory, a.kind.memory, b.kind.memory) &&
         isWithin(kSpeed, a.kind.flops, b.kind.flops) &&
         isWithin(kMemory, a.hostMemory, b.hostMemory) &&
         isWithin(kSpeed, a.hostLink, b.hostLink);
}

/// Returns the memory of a host less what other programs hold. Half of the
/// reserve is for these, and steps of that size keep the figure, and so the
/// cached program, the same from start to start.
double memoryOfHost(const HostFacts &facts) {
  constexpr double kStep = cost::kHostReserve / 2;
  double used = facts.memoryBytes - facts.availableBytes;
  return facts.memoryBytes - kStep * std::floor(std::max(used, 0.0) / kStep);
}

/// Gives the groups of a host its memory, and the slowest host link among their
/// GPUs.
void addHostMemory(const DetectedHost &host,
                   std::vector<cost::DeviceGroup> &groups) {
  const HostFacts &facts = host.facts;
  // A GPU that computes in the host's memory has nowhere to offload to.
  if (facts.gpus.empty() || facts.gpus.front().sharesHostMemory)
    return;
  size_t rank = 0;
  for (cost::DeviceGroup &group : groups) {
    group.hostMemory = memoryOfHost(facts);
    // The reader takes the reserve only from a large memory.
    if (group.hostMemory < cost::kSmallestHost)
      group.hostMemory /= 2;
    for (int64_t device = 0; device < group.devices; ++device) {
      double rate = facts.gpus[rank++ % facts.gpus.size()].hostLink();
      if (rate <= 0)
        continue;
      group.hostLink =
          group.hostLink > 0 ? std::min(group.hostLink, rate) : rate;
    }
  }
}

/// Returns a group for each run of like GPUs among those that the ranks take.
std::vector<cost::DeviceGroup> groupsOf(const DetectedHost &host) {
  const std::vector<Gpu> &gpus = host.facts.gpus;
  std::vector<cost::DeviceGroup> groups;
  for (int64_t rank = 0; rank < host.ranks; ++rank) {
    cost::DeviceGroup own =
        cost::nominalMachine(1, cost::DeviceType::cuda).groups.front();
    // The name of a preset would choose the architecture, too.
    own.kind.name = "unknown GPU";
    if (auto count = int64_t(gpus.size()))
      own.kind =
          kindOf(gpus[rank % count],
                 llvm::divideCeilSigned(host.ranks - rank % count, count));
    if (groups.empty() || !areAlike(groups.back(), own)) {
      groups.push_back(own);
      continue;
    }
    ++groups.back().devices;
    groups.back().kind.memory =
        std::min(groups.back().kind.memory, own.kind.memory);
  }
  addHostMemory(host, groups);
  return groups;
}

/// Returns the link between the GPUs of a host.
cost::LinkKind busOf(const DetectedHost &host) {
  const HostFacts &facts = host.facts;
  auto used = llvm::ArrayRef(facts.gpus).take_front(host.ranks);
  bool isGeForce = llvm::any_of(used, [](const Gpu &gpu) {
    return llvm::StringRef(gpu.name).contains("GeForce");
  });
  if (facts.nvlinks > 0) {
    cost::LinkKind link = *cost::findLinkKind("nvlink-3");
    link.cost.beta = 1 / (facts.nvlinks * (isGeForce ? 14e9 : 25e9));
    return link;
  }
  cost::LinkKind slowest = *cost::findLinkKind("pcie-5");
  for (const Gpu &gpu : used) {
    constexpr int kUsualGeneration = 4, kAllLanes = 16;
    int generation =
        gpu.pcieGeneration > 0 ? gpu.pcieGeneration : kUsualGeneration;
    int preset = std::clamp(generation, 3, 5);
    cost::LinkKind link = *cost::findLinkKind("pcie-" + std::to_string(preset));
    // Each generation doubles the rate, and a copy through the host halves it.
    link.cost.beta *= std::exp2(preset - generation) * kAllLanes /
                      (gpu.pcieLanes > 0 ? gpu.pcieLanes : kAllLanes) *
                      (facts.hasPeerAccess.value_or(!isGeForce) ? 1 : 2);
    if (link.cost.beta > slowest.cost.beta)
      slowest = link;
  }
  return slowest;
}

/// Sets `between` to the usual link among the fast ones, and adds a pair for
/// each link that is clearly slower.
void addLinks(const Network &network, cost::Machine &machine) {
  // Measurements scatter, and above this rate they show the processor that runs
  // TCP rather than the link.
  constexpr double kClearly = 2, kFastBeta = 8 / 5e9, kNotableSeconds = 2e-3;
  cost::AlphaBeta best{HUGE_VAL, HUGE_VAL};
  for (const auto &[names, link] : network.links)
    best = {std::min(best.alpha, link.alpha), std::min(best.beta, link.beta)};
  auto measured = [](cost::AlphaBeta link) {
    return cost::LinkKind{"measured", link, "measured", cost::Sharing::node};
  };
  std::vector<cost::AlphaBeta> usual;
  for (const auto &[names, link] : network.links) {
    if (link.beta <= std::max(kClearly * best.beta, kFastBeta) &&
        link.alpha <= kClearly * best.alpha + kNotableSeconds) {
      usual.push_back(link);
      continue;
    }
    cost::LinkKind &pair = machine.pairs.emplace_back(measured(link));
    std::tie(pair.from, pair.to) = names;
  }
  llvm::sort(usual,
             [](const auto &a, const auto &b) { return a.beta < b.beta; });
  if (!network.links.empty())
    machine.between = measured(usual.empty() ? best : usual[usual.size() / 2]);
}

bool areAlike(const cost::LinkKind &a, const cost::LinkKind &b) {
  constexpr double kNoise = 1.5, kNotableSeconds = 1e-3;
  return a.from == b.from && a.to == b.to &&
         isWithin(kNoise, a.cost.beta, b.cost.beta) &&
         isWithin(kNoise, a.cost.alpha + kNotableSeconds,
                  b.cost.alpha + kNotableSeconds);
}

/// Whether a plan for `earlier` is still good, and fits, on `now`.
bool stillHolds(const cost::Machine &earlier, const cost::Machine &now) {
  // A display takes a little more or less, which the reserve absorbs.
  constexpr double kLeastShare = 0.98;
  auto holds = [](const cost::DeviceGroup &a, const cost::DeviceGroup &b) {
    return areAlike(a, b) && a.nodes == b.nodes && a.devices == b.devices &&
           b.kind.memory >= kLeastShare * a.kind.memory &&
           b.hostMemory >= kLeastShare * a.hostMemory;
  };
  return std::equal(earlier.groups.begin(), earlier.groups.end(),
                    now.groups.begin(), now.groups.end(), holds) &&
         std::equal(
             earlier.pairs.begin(), earlier.pairs.end(), now.pairs.begin(),
             now.pairs.end(),
             [](const auto &a, const auto &b) { return areAlike(a, b); }) &&
         areAlike(earlier.inside, now.inside) &&
         areAlike(earlier.between, now.between);
}

} // namespace

DetectedMachine::DetectedMachine(llvm::ArrayRef<DetectedHost> hosts,
                                 const Network &network, bool forGpus,
                                 int64_t threads)
    : text(kHeading), forGpus(forGpus) {
  cost::Machine machine;
  machine.name = hosts.size() == 1 ? "this host" : "the hosts";
  machine.between =
      *cost::findLinkKind(network.obstacle.empty() ? "memory" : "ethernet-1");
  if (!network.obstacle.empty())
    notes.push_back("the links are taken for gigabit Ethernet, because " +
                    network.obstacle);
  if (!network.separation.empty())
    notes.push_back("links between sites are those through ssh and this host, "
                    "which only DiLoCo can use, because " +
                    network.separation.substr(0, network.separation.find(';')));
  if (!network.advice.empty())
    notes.push_back(network.advice);
  addLinks(network, machine);
  bool hasSites = !machine.pairs.empty();
  for (const DetectedHost &host : hosts) {
    for (const std::string &line : host.facts.describe())
      text += "# " + host.name + ": " + line + "\n";
    if (forGpus && host.facts.gpus.empty())
      notes.push_back("nvidia-smi shows no GPU on " + host.name +
                      ", so the plan assumes those of a data center; give "
                      "--machine if they are smaller");
    for (const Gpu &gpu :
         llvm::ArrayRef(host.facts.gpus).take_front(forGpus ? host.ranks : 0))
      if (std::string note =
              "'" + gpu.name +
              "' has no preset; its speed is estimated as that of " +
              gpu.nearestPreset().name +
              (gpu.flops > 0 ? ", scaled by its multiprocessors" : "");
          !gpu.hasPreset() && !llvm::is_contained(notes, note))
        notes.push_back(note);

    std::vector<cost::DeviceGroup> groups =
        forGpus ? groupsOf(host) : std::vector{coresOf(host, threads)};
    cost::LinkKind bus = forGpus ? busOf(host) : *cost::findLinkKind("memory");
    if (host.ranks > 1 && bus.cost.beta > machine.inside.cost.beta)
      machine.inside = bus;
    std::string name =
        groups.size() > 1 ? machine.unusedHostName(host.name) : "";
    for (cost::DeviceGroup &node : groups) {
      node.host = name;
      if (hasSites)
        node.site = host.name;
      cost::DeviceGroup *last =
          machine.groups.empty() ? nullptr : &machine.groups.back();
      if (!last || !name.empty() || !areAlike(*last, node) ||
          last->devices != node.devices) {
        machine.groups.push_back(node);
        continue;
      }
      ++last->nodes;
      last->hostMemory = std::min(last->hostMemory, node.hostMemory);
      last->kind.memory = std::min(last->kind.memory, node.kind.memory);
    }
  }
  if (machine.nodes() == 1)
    machine.between = {};
  llvm::raw_string_ostream os(text);
  cost::printMachine(machine, os);
}

cost::Machine DetectedMachine::store(const std::string &path) const {
  auto read = cost::readMachines(text, path);
  if (!read)
    throw Error("the detected machine is faulty: " +
                toString(read.takeError()) + "; give --machine");
  cost::Machine machine = read->front();
  std::string before =
      fileExists(path) ? std::string(MappedFile(path).text()) : kHeading.str();
  // A file that the user has put there stays.
  if (llvm::StringRef(before).starts_with(kHeading)) {
    auto earlier = llvm::expectedToOptional(cost::readMachines(before, path));
    if (earlier && stillHolds(earlier->front(), machine))
      machine = earlier->front();
    else
      writeFile(path, text);
  }
  for (cost::DeviceGroup &group : machine.groups)
    group.keepUsableMemory(forGpus);
  return machine;
}

} // namespace partita::launch
