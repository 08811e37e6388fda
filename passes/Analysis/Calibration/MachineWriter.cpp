//===- MachineWriter.cpp - Writing machine files --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Calibration/MachineWriter.h"
#include "llvm/ADT/SmallString.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/Format.h"
#include "llvm/Support/YAMLParser.h"
#include "llvm/Support/raw_ostream.h"

namespace partita::cost {

static std::string yamlText(llvm::StringRef text) {
  bool isPlain =
      !text.empty() && llvm::isAlpha(text.front()) &&
      llvm::all_of(text, [](char c) { return llvm::isAlnum(c) || c == '-'; });
  return isPlain
             ? text.str()
             : '"' + llvm::yaml::escape(text, /*EscapePrintable=*/false) + '"';
}

/// Absolute, because the reader would start from the new file's directory.
static std::string yamlPath(llvm::StringRef path) {
  llvm::SmallString<128> absolute(path);
  return yamlText(llvm::sys::fs::make_absolute(absolute) ? path
                                                         : absolute.str());
}

static void printFigure(llvm::raw_ostream &os, const char *key, double value,
                        const char *unit = "") {
  os << llvm::format("    %s: %.6g%s\n", key, value, unit);
}

static void printGroup(const DeviceGroup &group, llvm::raw_ostream &os) {
  const DeviceKind &kind = group.kind;
  os << "  - kind: " << yamlText(kind.name) << "\n    nodes: " << group.nodes
     << "\n    devices: " << group.devices << '\n';
  if (!group.host.empty())
    os << "    host: " << yamlText(group.host) << '\n';
  const DeviceKind *preset = findDeviceKind(kind.name);
  auto isOwn = [&](double DeviceKind::*figure) {
    return !preset || preset->name != kind.name ||
           preset->*figure != kind.*figure;
  };
  if (kind.curves || isOwn(&DeviceKind::memory))
    printFigure(os, "memory", kind.memory / 1e9, " GB");
  if (kind.curves || isOwn(&DeviceKind::flops))
    printFigure(os, "flops", kind.flops / 1e9, " G");
  if (kind.curves || isOwn(&DeviceKind::bandwidth))
    printFigure(os, "bandwidth", kind.bandwidth / 1e9, " GB/s");
  for (auto [key, rate] : {std::pair("tf32_flops", &TensorCores::tf32),
                           std::pair("half_flops", &TensorCores::half)})
    if (double speedup = kind.tensorCores.*rate;
        speedup > 0 &&
        (isOwn(&DeviceKind::flops) || preset->tensorCores.*rate != speedup))
      printFigure(os, key, speedup * kind.flops / 1e9, " G");
  if (group.hostMemory > 0)
    printFigure(os, "host_memory", group.hostMemory / 1e9, " GB");
  if (group.hostLink > 0)
    printFigure(os, "host_link", group.hostLink / 1e9, " GB/s");
  if (group.hostBandwidth > 0)
    printFigure(os, "host_bandwidth", group.hostBandwidth / 1e9, " GB/s");
  if (!group.site.empty())
    os << "    site: " << yamlText(group.site) << '\n';
  if (group.price > 0)
    printFigure(os, "price", group.price);
  if (group.nodePrice > 0)
    printFigure(os, "node_price", group.nodePrice);
  if (group.cores > 0)
    os << "    cores: " << group.cores << '\n';
  if (group.threads > 0)
    os << "    threads: " << group.threads << '\n';
  if (group.containers > 1)
    os << "    containers: " << group.containers << '\n';
  if (kind.curves)
    os << "    calibration: " << yamlPath(kind.source) << '\n';
  if (group.profile.points.empty())
    return;
  os << "    profile:\n";
  if (!group.profile.model.empty())
    os << "      model: " << yamlText(group.profile.model) << '\n';
  os << "      times:\n";
  for (auto [samples, seconds] : group.profile.points)
    os << "        " << samples << llvm::format(": %.6g ms\n", 1e3 * seconds);
}

static void printLink(const char *key, const LinkKind &link,
                      llvm::raw_ostream &os) {
  if (link.name.empty())
    return;
  os << "  " << key << ":\n";
  if (link.burst > 0)
    printFigure(os, "burst", link.burst / 1e3, " KB");
  if (link.curves) {
    os << "    calibration: " << yamlPath(link.source)
       << "\n    level: " << link.name << '\n';
    return;
  }
  const LinkKind *preset = findLinkKind(link.name);
  if (preset)
    os << "    kind: " << preset->name << '\n';
  if (!preset || preset->cost.beta != link.cost.beta)
    printFigure(os, "bandwidth", 1e-9 / link.cost.beta, " GB/s");
  if (!preset || preset->cost.alpha != link.cost.alpha)
    printFigure(os, "latency", 1e6 * link.cost.alpha, " us");
  os << "    sharing: " << (link.sharing == Sharing::node ? "node" : "device")
     << '\n';
  if (link.oversubscription > 1)
    printFigure(os, "oversubscription", link.oversubscription);
}

void printMachine(const Machine &machine, llvm::raw_ostream &os) {
  os << "name: " << yamlText(machine.name) << "\ngroups:\n";
  for (const DeviceGroup &group : machine.groups)
    printGroup(group, os);
  if (machine.inside.name.empty() && machine.between.name.empty()) {
    os << "links: {}\n";
    return;
  }
  os << "links:\n";
  printLink("inside", machine.inside, os);
  printLink("between", machine.between, os);
  if (!machine.pairs.empty())
    os << "  pairs:\n";
  for (const LinkKind &link : machine.pairs) {
    os << "    - from: " << yamlText(link.from)
       << "\n      to: " << yamlText(link.to) << '\n';
    std::string text;
    llvm::raw_string_ostream nested(text);
    printLink("link", link, nested);
    for (llvm::StringRef line :
         llvm::split(llvm::StringRef(text).rtrim(), '\n'))
      os << "    " << line << '\n';
  }
}

double memoryOfGpu(double free) {
  // The reader takes the reserve only from a large memory. A tiny card cannot
  // spare all of it.
  return free >= kSmallestGpu ? free
                              : std::max({free - kGpuReserve, free / 2, 1.0});
}

} // namespace partita::cost
