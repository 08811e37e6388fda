//===- Gpus.cpp - The GPUs of a host --------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The driver knows which devices a program sees, and their clocks. nvidia-smi
// adds free memory and links, and suffices where partita-gpus cannot run.
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Hosts/Gpus.h"
#include "dialects/Dist/Machine/HostMemory.h"
#include "tools/launcher/Jobs/Process.h"
#include "llvm/ADT/StringExtras.h"
#include <cmath>

namespace partita::launch {

using llvm::StringRef;

namespace {

/// Older drivers refuse a query with a field that they do not know. Under WSL,
/// nvidia-smi is not on the path of a login. An idle card may narrow its link,
/// and the widest that it reports is often not that of its slot, so the
/// link is read again while the card is awake.
constexpr char kDescribeGpus[] = R"sh(
PATH=$PATH:/usr/lib/wsl/lib
csv=--format=csv,noheader,nounits
ask() {
  key=$1; shift
  found=$(timeout 30 "$@") && printf '%s\n' "$found" | sed "s/^/$key /"
}
fields=name,memory.total,memory.free
links=pcie.link.gen.max,pcie.link.width.current
for more in ,compute_cap,uuid,driver_version,$links,compute_mode ,compute_cap ''; do
  ask gpu nvidia-smi --query-gpu=$fields$more $csv
  status=$?; [ $status != 0 ] || break
done
[ $status = 0 ] || [ $status = 127 ] ||
  echo complaint "$(timeout 30 nvidia-smi 2>&1 | head -n 1)"
if [ $(printf '%s\n' "$found" | wc -l) -gt 1 ]; then
  ask peers nvidia-smi topo -p2p r
  ask topology nvidia-smi topo -m
fi
ask list nvidia-smi -L
(IFS=:; for at in $libraries; do [ ! -s "$at/libcuda.so.1" ] || echo libcuda "$at"; done)
driver() { timeout 30 env LD_LIBRARY_PATH="$libraries" "$helper" "$@"; }
driver && driver sh -c \
  "nvidia-smi --query-gpu=uuid,pcie.link.width.current $csv | sed 's/^/awake /'"
[ -z "${CUDA_VISIBLE_DEVICES+set}" ] || echo visible ",$CUDA_VISIBLE_DEVICES"
echo order $CUDA_DEVICE_ORDER
)sh";

/// Returns exactly `count` fields. The last one keeps its commas.
llvm::SmallVector<StringRef> fieldsOf(StringRef line, int count) {
  llvm::SmallVector<StringRef> fields;
  line.split(fields, ',', count - 1);
  fields.resize(count);
  for (StringRef &field : fields)
    field = field.trim();
  return fields;
}

constexpr int kFieldsOfCard = 9;

std::vector<Gpu> readCards(const Answers &answers) {
  constexpr double kMebibyte = 1 << 20;
  std::vector<Gpu> cards;
  for (StringRef line : answers.lookup("gpu")) {
    auto fields = fieldsOf(line, kFieldsOfCard);
    if (fields[2].empty())
      continue;
    Gpu card{fields[0].str(),
             fields[4].starts_with("GPU-") ? fields[4].str()
                                           : std::to_string(cards.size()),
             kMebibyte * numberOf(fields[1]),
             kMebibyte * numberOf(fields[2]),
             int(std::lround(10 * numberOf(fields[3]))),
             int(numberOf(fields[6])),
             int(numberOf(fields[7]))};
    if (fields[8].starts_with("Exclusive"))
      card.mode = Gpu::Mode::exclusive;
    else if (fields[8] == "Prohibited")
      card.mode = Gpu::Mode::prohibited;
    if (card.capability == 0 && card.hasPreset())
      card.capability = cost::computeCapabilityOf(card.nearestPreset());
    // A GPU that shares the host's memory reports none of its own, but so does
    // one whose figures are withheld.
    card.sharesHostMemory = card.totalBytes == 0 && !card.hasPreset() &&
                            !fields[1].contains("Permission");
    if (card.totalBytes == 0 && !card.sharesHostMemory)
      card.totalBytes = card.nearestPreset().memory;
    if (fields[2].starts_with("["))
      card.freeBytes = card.totalBytes;
    for (StringRef awake : answers.lookup("awake"))
      if (auto [id, lanes] = awake.split(','); id == card.id)
        card.pcieLanes = std::max(card.pcieLanes, int(numberOf(lanes)));
    cards.push_back(card);
  }
  return cards;
}

/// Returns the MIG devices of a card. nvidia-smi -L lists them below it, as in
/// "MIG 3g.20gb Device 0: (UUID: MIG-...)", whose profile has the sevenths of
/// the card's multiprocessors, and the memory.
std::vector<Gpu> migDevicesOf(const Gpu &card, const Answers &answers) {
  std::vector<Gpu> devices;
  bool isBelow = false;
  for (StringRef line : answers.lookup("list")) {
    StringRef id = line.split("(UUID: ").second.split(')').first;
    if (!line.consume_front("MIG ")) {
      isBelow = id == card.id;
      continue;
    }
    if (!isBelow)
      continue;
    StringRef profile = llvm::getToken(line).first;
    Gpu &device = devices.emplace_back(card);
    device.name += " MIG " + profile.str();
    device.id = id;
    device.sharesHostMemory = false;
    device.totalBytes = device.freeBytes =
        1e9 * numberOf(profile.split("gb").first.rsplit('.').second);
    device.flops = card.nearestPreset().flops *
                   numberOf(profile.take_while(llvm::isDigit)) / 7;
  }
  return devices;
}

/// Completes a device that partita-gpus lists by what nvidia-smi knows of it.
Gpu readDevice(StringRef line, llvm::ArrayRef<Gpu> known) {
  auto fields = fieldsOf(line, 7);
  const Gpu *same = llvm::find_if(known, [&](const Gpu &gpu) {
    return StringRef(gpu.id).ends_with(fields[0]);
  });
  Gpu gpu;
  if (same != known.end()) {
    gpu = *same;
  } else {
    gpu.name = fields[6];
    gpu.id = (gpu.isMig() ? "MIG-" : "GPU-") + fields[0].str();
  }
  if (!gpu.sharesHostMemory && gpu.freeBytes == gpu.totalBytes)
    gpu.totalBytes = gpu.freeBytes = numberOf(fields[1]);
  gpu.capability = int(numberOf(fields[2]));
  // A core does a multiplication and an addition in each cycle.
  double cores =
      numberOf(fields[3]) *
      (llvm::is_contained({60, 70, 72, 75, 80}, gpu.capability) ? 64 : 128);
  if (double flops = 2e3 * cores * numberOf(fields[4]); flops > 0)
    gpu.flops = flops;
  gpu.bandwidth = numberOf(fields[5]);
  return gpu;
}

/// Takes in how the attempt of partita-gpus to open a context has ended.
void readContext(StringRef line, Gpu &gpu) {
  auto fields = fieldsOf(line, 3);
  if (!StringRef(gpu.id).ends_with(fields[0]) ||
      gpu.mode != Gpu::Mode::exclusive)
    return;
  // The server of MPS is the one process, and works for any number of others.
  if (numberOf(fields[2]) > 0)
    gpu.mode = Gpu::Mode::shared;
  else
    gpu.holder = fields[1] == "0" ? Gpu::Holder::nobody : Gpu::Holder::stranger;
}

/// Does what the driver does, for a host where it cannot be asked. The list of
/// CUDA_VISIBLE_DEVICES ends at its first unknown entry.
std::vector<Gpu> chooseVisible(std::vector<Gpu> cards,
                               llvm::ArrayRef<Gpu> known,
                               const Answers &answers) {
  // By default CUDA numbers the fastest GPU first.
  if (!llvm::is_contained(answers.lookup("order"), "PCI_BUS_ID"))
    llvm::stable_sort(cards, [](const Gpu &a, const Gpu &b) {
      return a.nearestPreset().flops > b.nearestPreset().flops;
    });
  std::vector<Gpu> visible = cards;
  for (StringRef list : answers.lookup("visible")) {
    visible.clear();
    for (StringRef entry : llvm::split(list.drop_front(), ',')) {
      entry = entry.trim();
      const Gpu *named = llvm::find_if(known, [&](const Gpu &gpu) {
        return StringRef(gpu.id).starts_with(entry);
      });
      if (size_t index = 0; !entry.getAsInteger(10, index))
        named = index < cards.size() ? &cards[index] : known.end();
      if (entry.empty() || named == known.end())
        break;
      visible.push_back(*named);
    }
  }
  // A process that may use MIG devices gets the first, and nothing else.
  for (const Gpu &gpu : visible) {
    if (gpu.isMig())
      return {gpu};
    if (std::vector<Gpu> devices = migDevicesOf(gpu, answers); !devices.empty())
      return {devices.front()};
  }
  return visible;
}

} // namespace

double numberOf(StringRef text) {
  double number = 0;
  return text.trim().getAsDouble(number) ? 0 : number;
}

double Gpu::hostLink() const {
  if (copyRate <= 0)
    return pcieGeneration > 0 && pcieLanes > 0
               ? cost::pcieRate(pcieGeneration, pcieLanes)
               : 0;
  // Two steps for each doubling keep the figure, and so the cached program,
  // the same from start to start.
  return 1e9 * std::exp2(std::round(2 * std::log2(copyRate / 1e9)) / 2);
}

const cost::DeviceKind &Gpu::nearestPreset() const {
  if (const cost::DeviceKind *own =
          cost::findProduct(StringRef(name).split(" MIG ").first, totalBytes))
    return *own;
  // GeForce cards have tensor cores of half the rate: four times that of fp32
  // before Ampere, and twice since. Without its clocks, the memory tells best
  // what class a card is in.
  bool isGeForce = StringRef(name).contains("GeForce");
  auto distance = [&](const cost::DeviceKind &kind) {
    double ratio = flops > 0 && !isMig()
                       ? kind.flops / flops
                       : kind.memory / std::max(totalBytes, 1.0);
    return std::tuple(kind.type != cost::DeviceType::cuda,
                      std::abs(cost::computeCapabilityOf(kind) - capability),
                      isGeForce !=
                          (kind.tensorCores.half < (capability < 80 ? 5 : 3)),
                      std::abs(std::log(ratio)), kind.flops);
  };
  return *llvm::min_element(
      cost::deviceKinds(),
      [&](const auto &a, const auto &b) { return distance(a) < distance(b); });
}

cost::DeviceKind Gpu::scaledPreset() const {
  cost::DeviceKind kind = nearestPreset();
  if (hasPreset())
    return kind;
  if (flops > 0)
    kind.flops = flops;
  // A MIG device has the channels of its part of the memory. The parts are
  // whole eighths, while its size may be only the round figure in its name.
  constexpr double kParts = 8;
  if (isMig())
    kind.bandwidth *=
        std::clamp(std::round(kParts * totalBytes / kind.memory), 1.0, kParts) /
        kParts;
  else if (bandwidth > 0)
    kind.bandwidth = bandwidth;
  return kind;
}

std::string gpuScript(const std::string &helper) {
  const char *libraries = std::getenv("LD_LIBRARY_PATH");
  return "helper=" + helper + " libraries=" +
         (libraries ? shellQuote(libraries) : "$LD_LIBRARY_PATH") +
         kDescribeGpus;
}

std::vector<Gpu> readGpus(const Answers &answers) {
  std::vector<Gpu> cards = readCards(answers), known = cards, listed;
  for (const Gpu &card : cards)
    llvm::append_range(known, migDevicesOf(card, answers));
  for (StringRef line : answers.lookup("device"))
    listed.push_back(readDevice(line, known));
  for (StringRef line : answers.lookup("copies"))
    for (Gpu &gpu : listed)
      if (auto [id, rate] = line.split(','); StringRef(gpu.id).ends_with(id))
        gpu.copyRate = numberOf(rate);
  for (StringRef line : answers.lookup("context"))
    for (Gpu &gpu : listed)
      readContext(line, gpu);
  return listed.empty() ? chooseVisible(cards, known, answers) : listed;
}

std::string readDriver(const Answers &answers) {
  for (StringRef line : answers.lookup("gpu"))
    if (StringRef version = fieldsOf(line, kFieldsOfCard)[5];
        numberOf(version.split('.').first) > 0)
      return version.str();
  return "";
}

} // namespace partita::launch
