//===- Machine.cpp - Devices and links with published figures -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The presets. Bandwidths are those of data sheets and standards. Latencies are
// none of theirs: they are what a message over TCP, RDMA or a bus is commonly
// reported to take, are marked as nominal, and matter little beside the bytes
// of gradients. What is measured replaces both.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Machine/Machine.h"
#include "dialects/Dist/Machine/DerivedGpus.h"
#include "runtime/text/Quantity.h"
#include "runtime/text/Spelling.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/ADT/StringSwitch.h"
#include "llvm/Support/FormatVariadic.h"
#include <cmath>
#include <map>

namespace partita::cost {

constexpr double kGiga = 1e9, kTera = 1e12;

/// From the data sheets: Tflop/s in TF32 and in 16 bits, without sparsity.
static TensorCores tensorCoresOf(const DeviceKind &preset) {
  auto [tf32, half] = llvm::StringSwitch<std::pair<double, double>>(preset.name)
                          .Cases("v100", "v100-32", {0, 125})
                          .Case("v100s", {0, 130})
                          .Case("t4", {0, 65})
                          .Case("a40", {74.8, 149.7})
                          .Cases("a100-40", "a100-80", "a800", {156, 312})
                          .Case("l4", {60, 121})
                          .Case("l40s", {183, 362})
                          .Cases("h100", "h200", {494.5, 989.5})
                          .Case("h100-pcie", {378, 756.5})
                          .Cases("h100-nvl", "h200-nvl", {417.5, 835.5})
                          .Case("b200", {1100, 2250})
                          .Case("rtx-3090", {35.6, 71})
                          .Case("rtx-4090", {82.6, 165.2})
                          .Case("rtx-5090", {104.8, 209.5})
                          .Default({0, 0});
  return {tf32 * kTera / preset.flops, half * kTera / preset.flops};
}

static std::vector<DeviceKind> completed(std::vector<DeviceKind> kinds) {
  for (DeviceKind &kind : kinds) {
    kind.type = kind.name == "knl" || kind.name == "cpu-core"
                    ? DeviceType::cpu
                    : DeviceType::cuda;
    kind.tensorCores = tensorCoresOf(kind);
  }
  auto place = llvm::find_if(kinds, [](const DeviceKind &kind) {
    return kind.type == DeviceType::cpu;
  });
  for (const DerivedGpu &gpu : kDerivedGpus) {
    // A core does a multiplication and an addition in each cycle.
    DeviceKind kind{gpu.name.str(), gpu.gigabytes * kGiga,
                    2e6 * gpu.cores * gpu.boostMegahertz,
                    gpu.gigabytesPerSecond * kGiga,
                    llvm::formatv("NVIDIA: {0} cores at {1} MHz", gpu.cores,
                                  gpu.boostMegahertz)};
    kind.type = DeviceType::cuda;
    kind.tensorCores = {gpu.isTuring() ? 0 : gpu.halfSpeedup / 2.0,
                        double(gpu.halfSpeedup)};
    place = std::next(kinds.insert(place, kind));
  }
  return kinds;
}

/// Returns the presets with the memory that their names and data sheets give.
static llvm::ArrayRef<DeviceKind> dataSheets() {
  static const std::vector<DeviceKind> kinds = completed({
      {"titanx-maxwell", 12 * kGiga, 6.14 * kTera, 336.5 * kGiga,
       "NVIDIA: 3072 cores at 1000 MHz, 384 bits at 7.0 Gbit/s"},
      {"titanx-pascal", 12 * kGiga, 10.16 * kTera, 480 * kGiga,
       "NVIDIA: 3584 cores at 1417 MHz, 384 bits at 10 Gbit/s"},
      {"p100", 16 * kGiga, 10.6 * kTera, 732 * kGiga,
       "NVIDIA P100 data sheet, SXM2"},
      {"p100-pcie", 16 * kGiga, 9.3 * kTera, 732 * kGiga,
       "NVIDIA P100 data sheet, PCIe, 16 GB"},
      {"v100", 16 * kGiga, 15.7 * kTera, 900 * kGiga,
       "NVIDIA V100 data sheet, SXM2"},
      {"v100-32", 32 * kGiga, 15.7 * kTera, 900 * kGiga,
       "NVIDIA V100 data sheet, SXM2, 32 GB"},
      {"v100s", 32 * kGiga, 16.4 * kTera, 1134 * kGiga,
       "NVIDIA V100 data sheet, V100S PCIe"},
      {"t4", 16 * kGiga, 8.1 * kTera, 300 * kGiga, "NVIDIA T4 data sheet"},
      {"a40", 48 * kGiga, 37.4 * kTera, 696 * kGiga, "NVIDIA A40 data sheet"},
      {"a100-40", 40 * kGiga, 19.5 * kTera, 1555 * kGiga,
       "NVIDIA A100 data sheet, 40 GB"},
      {"a100-80", 80 * kGiga, 19.5 * kTera, 2039 * kGiga,
       "NVIDIA A100 data sheet, 80 GB SXM"},
      {"a800", 80 * kGiga, 19.5 * kTera, 2039 * kGiga,
       "NVIDIA A800 data sheet, 80 GB SXM"},
      {"l4", 24 * kGiga, 30.3 * kTera, 300 * kGiga, "NVIDIA L4 data sheet"},
      {"l40s", 48 * kGiga, 91.6 * kTera, 864 * kGiga, "NVIDIA L40S data sheet"},
      {"h100", 80 * kGiga, 67 * kTera, 3350 * kGiga,
       "NVIDIA H100 data sheet, SXM"},
      {"h100-pcie", 80 * kGiga, 51.2 * kTera, 2039 * kGiga,
       "NVIDIA H100 data sheet, PCIe"},
      {"h100-nvl", 94 * kGiga, 60 * kTera, 3900 * kGiga,
       "NVIDIA H100 data sheet, NVL"},
      {"h200", 141 * kGiga, 67 * kTera, 4800 * kGiga,
       "NVIDIA H200 data sheet, SXM"},
      {"h200-nvl", 141 * kGiga, 60 * kTera, 4800 * kGiga,
       "NVIDIA H200 data sheet, NVL"},
      {"b200", 180 * kGiga, 75 * kTera, 7700 * kGiga,
       "NVIDIA Blackwell data sheet, HGX B200"},
      {"rtx-3090", 24 * kGiga, 35.6 * kTera, 936 * kGiga,
       "NVIDIA: 10496 cores at 1695 MHz, 384 bits at 19.5 Gbit/s"},
      {"rtx-4090", 24 * kGiga, 82.6 * kTera, 1008 * kGiga,
       "NVIDIA: 16384 cores at 2520 MHz, 384 bits at 21 Gbit/s"},
      {"rtx-5090", 32 * kGiga, 104.8 * kTera, 1792 * kGiga,
       "NVIDIA: 21760 cores at 2407 MHz, 512 bits at 28 Gbit/s"},
      {"knl", 16 * kGiga, 6.09 * kTera, 450 * kGiga,
       "Intel Xeon Phi 7250: 68 cores at 1.4 GHz, two vectors of 16 fused "
       "operations; MCDRAM"},
      {"cpu-core", 4 * kGiga, 0.1 * kTera, 10 * kGiga,
       "nominal: a core with AVX2 at 3 GHz, its share of two memory channels"},
  });
  return kinds;
}

/// Returns the bytes that CUDA reports as a GPU's total. A data sheet's "GB"
/// are 2^30 bytes, of which the driver keeps some, and ECC in GDDR a sixteenth.
/// Each figure is the least in the logs that docs/reference/gpu-presets.md
/// describes.
static double reportedMemoryOf(const DeviceKind &sheet) {
  // GeForce and workstation cards of one size differ by about 1 %.
  static const std::map<double, double> kWithoutEcc = {
      {8, 7753},   {10, 10002}, {11, 11019}, {12, 11873}, {16, 15808},
      {24, 24081}, {32, 32102}, {48, 48537}, {96, 97249}};
  const double own = llvm::StringSwitch<double>(sheet.name)
                         .Cases("p100", "p100-pcie", 16269)
                         .Case("v100", 16130)
                         .Cases("v100-32", "v100s", 32494)
                         .Case("t4", 14913)
                         .Cases("a10", "a10g", 22513)
                         .Case("a40", 45416)
                         .Case("a100-40", 40326)
                         .Cases("a100-80", "a800", 81038)
                         .Case("l4", 22563)
                         .Case("l40s", 45457)
                         .Cases("h100", "h100-pcie", 81008)
                         .Case("h100-nvl", 95320)
                         .Cases("h200", "h200-nvl", 143156)
                         .Case("b200", 182631)
                         .Default(0);
  constexpr double kBytesOfMebibyte = 1 << 20;
  if (own > 0)
    return own * kBytesOfMebibyte;
  const auto ofSize = kWithoutEcc.find(sheet.memory / kGiga);
  return ofSize == kWithoutEcc.end() ? sheet.memory
                                     : ofSize->second * kBytesOfMebibyte;
}

llvm::ArrayRef<DeviceKind> deviceKinds() {
  static const std::vector<DeviceKind> kinds = [] {
    std::vector<DeviceKind> all = dataSheets();
    for (DeviceKind &kind : all)
      if (kind.type == DeviceType::cuda)
        kind.memory = reportedMemoryOf(kind);
    return all;
  }();
  return kinds;
}

llvm::StringRef nameOf(DeviceType type) {
  return type == DeviceType::cuda ? "cuda" : "cpu";
}

/// A port of a node, as its devices have one network card.
static LinkKind network(const char *name, double gigabits, double latency,
                        const char *source) {
  return {name,
          {latency, 8 / (gigabits * kGiga)},
          source,
          Sharing::node,
          /*oversubscription=*/1,
          /*burst=*/0};
}

/// Ethernet carries TCP, whose payload is 94 % of the line rate.
static LinkKind ethernet(const char *name, double gigabits, double latency) {
  // A packet has the headers of IPv4 and TCP, and TCP's timestamps. Its frame
  // adds a header, a checksum, a preamble and the gap to the next frame.
  constexpr double kMtu = 1500, kPayload = kMtu - (20 + 20 + 12),
                   kOnTheWire = kMtu + (14 + 4 + 8 + 12);
  return network(
      name, gigabits * kPayload / kOnTheWire, latency,
      "IEEE 802.3, TCP's payload at an MTU of 1500; latency nominal");
}

static LinkKind bus(const char *name, double bytesPerSecond, double latency,
                    const char *source) {
  return {name,
          {latency, 1 / bytesPerSecond},
          source,
          Sharing::device,
          /*oversubscription=*/1,
          /*burst=*/0};
}

llvm::ArrayRef<LinkKind> linkKinds() {
  static const std::vector<LinkKind> kinds = {
      ethernet("ethernet-1", 1, 2e-4),
      ethernet("ethernet-10", 10, 5e-5),
      ethernet("ethernet-20", 20, 3e-5),
      ethernet("ethernet-25", 25, 3e-5),
      ethernet("ethernet-40", 40, 3e-5),
      ethernet("ethernet-100", 100, 2e-5),
      network("roce-25", 25, 3e-6,
              "IEEE 802.3by with RDMA; latency of a message, nominal"),
      network("roce-100", 100, 2e-6,
              "IEEE 802.3bj with RDMA; latency of a message, nominal"),
      network("infiniband-100", 100, 2e-6,
              "InfiniBand EDR, 4 lanes; latency of a message in MPI, nominal"),
      network("infiniband-200", 200, 2e-6,
              "InfiniBand HDR, 4 lanes; latency of a message in MPI, nominal"),
      network("infiniband-400", 400, 2e-6,
              "InfiniBand NDR, 4 lanes; latency of a message in MPI, nominal"),
      network("cori", 48, 2e-6,
              "NERSC's Cori as Gholami et al. (SPAA 2018) take it: 6 GB/s, 2 "
              "us"),
      bus("pcie-3", 15.75 * kGiga, 5e-6,
          "PCI Express 3.0, 16 lanes of 8 GT/s with 128b/130b; latency "
          "nominal"),
      bus("pcie-4", 31.5 * kGiga, 5e-6,
          "PCI Express 4.0, 16 lanes of 16 GT/s with 128b/130b; latency "
          "nominal"),
      bus("pcie-5", 63 * kGiga, 5e-6,
          "PCI Express 5.0, 16 lanes of 32 GT/s with 128b/130b; latency "
          "nominal"),
      bus("nvlink-1", 80 * kGiga, 3e-6,
          "NVIDIA P100: four links, 160 GB/s both ways; latency nominal"),
      bus("nvlink-2", 150 * kGiga, 3e-6,
          "NVIDIA V100: six links, 300 GB/s both ways; latency nominal"),
      bus("nvlink-3", 300 * kGiga, 3e-6,
          "NVIDIA A100: 600 GB/s both ways; latency nominal"),
      bus("nvlink-a800", 200 * kGiga, 3e-6,
          "NVIDIA A800: 400 GB/s both ways; latency nominal"),
      bus("nvlink-4", 450 * kGiga, 3e-6,
          "NVIDIA H100: 900 GB/s both ways; latency nominal"),
      bus("nvlink-5", 900 * kGiga, 3e-6,
          "NVIDIA B200: 1800 GB/s both ways; latency nominal"),
      bus("memory", 10 * kGiga, 1e-6,
          "nominal: processes of one machine through shared memory"),
  };
  return kinds;
}

llvm::StringRef nameOf(Basis basis) {
  constexpr llvm::StringRef kNames[] = {"measured", "interpolated",
                                        "extrapolated", "preset"};
  return kNames[size_t(basis)];
}

double LinkKind::betaOf(int64_t senders) const {
  double sharers =
      sharing == Sharing::node ? double(std::max<int64_t>(senders, 1)) : 1;
  return cost.beta * sharers * oversubscription;
}

const DeviceKind *findProduct(llvm::StringRef product, double memory) {
  // These words name the maker, the generation or the form of a card.
  constexpr llvm::StringLiteral kIncidental[] = {
      "nvidia",      "geforce", "tesla",   "generation", "blackwell",
      "workstation", "server",  "edition", "pcie",       "nvl"};
  std::string lower = product.lower();
  llvm::SmallVector<llvm::StringRef> words;
  llvm::SplitString(lower, words, " -");
  std::string form = llvm::is_contained(words, "pcie")  ? "-pcie"
                     : llvm::is_contained(words, "nvl") ? "-nvl"
                                                        : "";
  llvm::erase_if(words, [&](llvm::StringRef word) {
    int gigabytes = 0;
    if (word.consume_back("gb") && !word.getAsInteger(10, gigabytes))
      memory = gigabytes * kGiga;
    return gigabytes > 0 || word.starts_with("sxm") ||
           word.starts_with("hbm") || llvm::is_contained(kIncidental, word);
  });
  std::string model = llvm::join(words, "-");
  const DeviceKind *best = nullptr;
  for (const auto &[kind, sheet] : llvm::zip(deviceKinds(), dataSheets())) {
    // A form that has a preset of its own differs in speed.
    if (!form.empty() && kind.name == model + form)
      return &kind;
    bool matches =
        kind.name == model ||
        kind.name == model + "-" + formatDecimals(sheet.memory / kGiga, 0);
    if (matches && kind.type == DeviceType::cuda &&
        (!best || (memory > 0 && std::abs(kind.memory - memory) <
                                     std::abs(best->memory - memory))))
      best = &kind;
  }
  return best;
}

const DeviceKind *findDeviceKind(llvm::StringRef name) {
  for (llvm::StringRef brand : {"NVIDIA ", "GeForce ", "Tesla "})
    if (name.starts_with_insensitive(brand))
      return findProduct(name);
  // Data sheets call a100-80 "A100 80GB", and t4 "T4 16GB".
  name.consume_back_insensitive("gb");
  for (const auto &[kind, sheet] : llvm::zip(deviceKinds(), dataSheets()))
    if (isKeyword(name, kind.name) ||
        isKeyword(name, kind.name + formatDecimals(sheet.memory / kGiga, 0)))
      return &kind;
  return nullptr;
}

const LinkKind *findLinkKind(llvm::StringRef name) {
  // The cost model asks for a preset's own name with every collective.
  for (const LinkKind &kind : linkKinds())
    if (name == kind.name)
      return &kind;
  for (const LinkKind &kind : linkKinds())
    if (isKeyword(name, kind.name))
      return &kind;
  return nullptr;
}

int64_t DeviceGroup::threadsOf(int64_t ranks) const {
  if (threads > 0)
    return threads;
  return std::max<int64_t>(cores / std::max<int64_t>(ranks, 1), 1);
}

const LinkKind &Machine::linkBetween(const DeviceGroup &a,
                                     const DeviceGroup &b) const {
  for (const LinkKind &link : pairs)
    if (std::minmax(link.from, link.to) == std::minmax(a.site, b.site))
      return link;
  return between;
}

std::vector<LinkKind *> Machine::networkLinks() {
  std::vector<LinkKind *> links = {&between};
  llvm::append_range(links, llvm::make_pointer_range(pairs));
  return links;
}

int64_t Machine::newNodesOf(size_t group) const {
  return groups[group].nodes -
         int64_t(group > 0 && groups[group].sharesHostWith(groups[group - 1]));
}

int64_t Machine::nodes() const {
  int64_t sum = 0;
  for (size_t group = 0; group < groups.size(); ++group)
    sum += newNodesOf(group);
  return sum;
}

int64_t Machine::devices() const {
  int64_t sum = 0;
  for (const DeviceGroup &group : groups)
    sum += group.size();
  return sum;
}

int64_t Machine::devicesOfNode() const {
  int64_t most = 1;
  for (const DeviceGroup &group : groups)
    most = std::max(most, devicesOfNode(group));
  return most;
}

int64_t Machine::devicesOfNode(const DeviceGroup &group) const {
  if (group.host.empty())
    return group.devices;
  int64_t sum = 0;
  for (const DeviceGroup &other : groups)
    if (other.sharesHostWith(group))
      sum += other.devices;
  return std::max(sum, group.devices);
}

std::string Machine::unusedHostName(llvm::StringRef wish) const {
  std::string unused = wish.str();
  auto hasIt = [&](const DeviceGroup &group) { return group.host == unused; };
  for (int number = 2; llvm::any_of(groups, hasIt); ++number)
    unused = wish.str() + "-" + std::to_string(number);
  return unused;
}

void Machine::scaleNodes(double factor) {
  auto scaled = [&](int64_t count) {
    return std::max<int64_t>(1, std::llround(double(count) * factor));
  };
  for (size_t first = 0, end = 1; first < groups.size(); first = end++) {
    if (groups[first].host.empty()) {
      groups[first].nodes = scaled(groups[first].nodes);
      continue;
    }
    while (end < groups.size() && groups[end].sharesHostWith(groups[first]))
      ++end;
    std::vector<DeviceGroup> copy(groups.begin() + first, groups.begin() + end);
    for (int64_t count = 1; count < scaled(1); ++count) {
      std::string host = unusedHostName(groups[first].host);
      for (DeviceGroup &group : copy)
        group.host = host;
      groups.insert(groups.begin() + end, copy.begin(), copy.end());
      end += copy.size();
    }
  }
}

const DeviceGroup &Machine::slowest() const {
  return *llvm::min_element(groups, [](const auto &a, const auto &b) {
    return a.kind.flops < b.kind.flops;
  });
}

Machine nominalMachine(int64_t ranks, DeviceType type) {
  bool isGpu = type == DeviceType::cuda;
  Machine machine;
  machine.name = isGpu ? "nominal GPUs" : "nominal cores of one host";
  machine.inside = *findLinkKind(isGpu ? "nvlink-3" : "memory");
  machine.between = *findLinkKind(isGpu ? "infiniband-100" : "ethernet-1");
  DeviceGroup &group = machine.groups.emplace_back();
  group.kind = *findDeviceKind(isGpu ? "a100-80" : "cpu-core");
  group.devices = isGpu ? std::min<int64_t>(ranks, 8) : ranks;
  group.nodes = (ranks + group.devices - 1) / group.devices;
  return machine;
}

bool DeviceGroup::keepUsableMemory(bool forGpus) {
  // A profile has measured what is free.
  bool isGpu = forGpus || kind.type == DeviceType::cuda;
  if (!isGpu || kind.memory < kSmallestGpu || !profile.points.empty())
    return false;
  kind.memory -= kGpuReserve;
  return true;
}

double DeviceGroup::hourly() const {
  return price * double(size()) + nodePrice * double(nodes);
}

double Machine::price() const {
  double sum = 0;
  for (auto [index, group] : llvm::enumerate(groups)) {
    if (group.hourly() <= 0)
      return 0;
    sum += group.price * double(group.size()) +
           group.nodePrice * double(newNodesOf(index));
  }
  return sum;
}

LinkKind Machine::linkOf(int64_t ranks) const {
  bool isInside = !groups.empty() && ranks <= devicesOfNode(groups.front());
  LinkKind link = isInside ? inside : between;
  for (const DeviceGroup &group : groups)
    if (const LinkKind &other = linkBetween(groups.front(), group);
        !isInside && &group != &groups.front() &&
        !group.sharesHostWith(groups.front()) &&
        other.cost.beta > link.cost.beta)
      link = other;
  link.cost.beta = link.betaOf(isInside ? ranks : devicesOfNode());
  // Counted once.
  link.sharing = Sharing::device;
  link.oversubscription = 1;
  return link;
}

} // namespace partita::cost
