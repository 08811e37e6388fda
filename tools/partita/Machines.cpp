//===- Machines.cpp - partita machines ------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "HostOptions.h"
#include "dialects/Dist/Machine/HostMemory.h"
#include "passes/Analysis/Calibration/Calibration.h"
#include "passes/Analysis/Calibration/MachineFile.h"
#include "passes/Analysis/Calibration/MachineShortForm.h"
#include "runtime/io/Json.h"
#include "runtime/text/Quantity.h"
#include "tools/frontend/ThisHost.h"
#include "tools/launcher/Hosts/Survey.h"
#include "llvm/ADT/SmallVectorExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include <nlohmann/json.hpp>

namespace partita::driver {

namespace {

constexpr char kFormat[] = R"(
--machine takes a short form, and partita machines 8xh100 prints its file:

  8xh100                  one host with 8 cards; 64xh100 is 8 such hosts
  4x2xrtx-4090            4 hosts with 2 cards each
  rtx-4090+2xrtx-3090     unequal cards in one host
  8xh100,2x8xa100         unequal hosts
  8xa100:40GB@1.50        a card's memory, and its price for an hour
  4x8xh100,100GbE,pcie-5  the links between the hosts and inside them
  2x1xl4,1GbE:20ms        a link's latency; :node or :device says who has a port

A machine file is YAML:

  name: four machines with two cards each
  groups:
    - nodes: 4
      devices: 2            # on each node
      kind: a100-80         # one of the above, or a name of its own with
      memory: 80 GB         # these three, which win over the preset's
      flops: 19.5 T         # per second, in single precision
      bandwidth: 2039 GB/s  # of the memory
      tf32_flops: 156 T     # of tensor cores, without sparsity
      half_flops: 312 T     # the same in bf16 or fp16
      host_memory: 256 GB   # of a node; with it, plans may offload
      host_link: pcie-4 x8  # of a device, or a rate; else the card's
      host_bandwidth: 80 GB/s  # of the host's memory, which its devices share
      price: 3.20           # of a device for an hour
      node_price: 1.50      # of a node for an hour, without its devices
      cores: 16             # where devices are CPUs: of a machine, whose ranks
                            # share them; without it each device has its own
      threads: 4            # of a rank; else cores / ranks on the node
      containers: 2         # nodes that share one machine's cores; else 1
      site: office          # where the nodes are, for the pairs below
      calibration: a.json   # measured by partita profile, in place of figures;
                            # with --target cuda where devices are GPUs
      profile:              # measured by mpirun partita profile MODEL.onnx
        model: gpt2         # other models are planned without it
        times: {1: 12 ms, 8: 70 ms}  # forward and backward, by micro-batch size
  links:
    inside: nvlink-3        # between the devices of a node
    between:                # between nodes
      kind: ethernet-25     # one of the above, or both of the next two
      bandwidth: 25 Gbit/s  # of one direction of a port
      latency: 20 us
      sharing: node         # a port for all devices of a node; or device, a
                            # port for each
      oversubscription: 3   # of the switch; 1 where missing
      burst: 60 KB          # of a link that is shaped by a token bucket: what
                            # may pass at once after a pause
    pairs:                  # in place of between, for the nodes of two sites
      - {from: home, to: office, link: {bandwidth: 50 Mbit/s, latency: 10 ms}}
  calibration: host.json    # for groups and links that say nothing else

Units may be spelled as data sheets do: 80 GiB, 19.5 TFLOPS, 25 Gbps. A link may
be Ethernet of any rate, such as 10GbE. One device needs no links.
A line --- separates several machines in one file, which partita plan and
partita simulate compare.
)";

const char *sharingName(cost::Sharing sharing) {
  return sharing == cost::Sharing::node ? "node" : "device";
}

std::string tensorCoresOf(const cost::DeviceKind &kind) {
  std::string text;
  for (auto [factors, speedup] : {std::pair("tf32", kind.tensorCores.tf32),
                                  std::pair("16 bits", kind.tensorCores.half)})
    if (speedup > 0)
      text += llvm::formatv("; {0:F1} in {1}", speedup * kind.flops / 1e12,
                            factors);
  return text;
}

void listPresets() {
  llvm::raw_ostream &os = llvm::outs();
  os << llvm::formatv("{0,-18}{1,10}{2,14}{3,12}  {4}\n", "device", "memory GB",
                      "Tflop/s fp32", "GB/s", "source");
  for (const cost::DeviceKind &kind : cost::deviceKinds())
    os << llvm::formatv("{0,-18}{1,10:F1}{2,14:F2}{3,12:F1}  {4}\n", kind.name,
                        kind.memory / 1e9, kind.flops / 1e12,
                        kind.bandwidth / 1e9,
                        kind.source + tensorCoresOf(kind));
  os << llvm::formatv("\n{0,-18}{1,10}{2,14}{3,12}  {4}\n", "link", "GB/s",
                      "latency us", "port of a", "source");
  for (const cost::LinkKind &kind : cost::linkKinds())
    os << llvm::formatv("{0,-18}{1,10:F3}{2,14:F0}{3,12}  {4}\n", kind.name,
                        1e-9 / kind.cost.beta, kind.cost.alpha * 1e6,
                        sharingName(kind.sharing), kind.source);
  os << kFormat;
}

void describe(llvm::StringRef where, const cost::LinkKind &link) {
  if (link.name.empty())
    return;
  llvm::outs() << llvm::formatv(
      "{0,-10}{1:F3} GB/s, {2:F0} us latency, a port for each {3}", where,
      1e-9 / link.cost.beta, link.cost.alpha * 1e6, sharingName(link.sharing));
  if (link.oversubscription > 1)
    llvm::outs() << llvm::formatv(", oversubscribed {0:F1} times",
                                  link.oversubscription);
  if (link.burst > 0)
    llvm::outs() << llvm::formatv(", {0:F0} KB at once after a pause",
                                  link.burst / 1e3);
  llvm::outs() << " (" << link.source << ")\n";
}

void describe(const cost::Calibration &measured) {
  llvm::outs() << llvm::formatv(
      "{0,-10}'{1}': {2} kernels and {3} collectives, measured {4} on {5} "
      "({6}, "
      "runtime {7})\n",
      "measured", measured.name, measured.launches.size(),
      measured.calls.size(), measured.date,
      describeDevice(measured.fingerprint), measured.fingerprint.libraries,
      measured.fingerprint.runtime);
}

void describe(const cost::StepProfile &profile) {
  if (profile.points.empty())
    return;
  llvm::raw_ostream &os = llvm::outs();
  os << "profile   ";
  llvm::interleaveComma(profile.points, os, [&](auto point) {
    os << point.samples << " in " << formatSeconds(point.seconds);
  });
  os << " (" << (profile.model.empty() ? "any model" : profile.model) << ")\n";
}

void describe(const cost::Machine &machine) {
  llvm::raw_ostream &os = llvm::outs();
  if (!machine.name.empty())
    os << machine.name << '\n';
  for (const cost::DeviceGroup &group : machine.groups) {
    os << llvm::formatv("{0,-10}{1} x {2} {3}: {4:F0} GB, {5:F2} Tflop/s, "
                        "{6:F1} GB/s ({7})\n",
                        "group", group.nodes, group.devices,
                        group.kind.name +
                            (group.host.empty() ? "" : " in " + group.host),
                        group.kind.memory / 1e9, group.kind.flops / 1e12,
                        group.kind.bandwidth / 1e9, group.kind.source);
    if (group.hostMemory > 0)
      os << llvm::formatv(
          "{0,-10}{1} on {2}, {3:F1} GB/s to and from each device\n", "host",
          formatBytes(group.hostMemory),
          group.host.empty() ? "each node" : "all of " + group.host,
          1e-9 / cost::hostLinkOf(machine, group).beta);
    describe(group.profile);
  }
  describe("inside", machine.inside);
  describe("between", machine.between);
  for (const cost::LinkKind &link : machine.pairs)
    describe(link.from + " and " + link.to + ": ", link);
  for (const auto &measured : machine.calibrations)
    describe(*measured);
  os << llvm::formatv("{0,-10}{1} devices on {2} nodes", "together",
                      machine.devices(), machine.nodes());
  if (machine.price() > 0)
    os << llvm::formatv(", {0:F2} an hour", machine.price());
  os << '\n';
}

Json asJson(const launch::DetectedHost &host) {
  Json gpus = Json::array();
  for (const launch::Gpu &gpu : host.facts.gpus)
    gpus.push_back({{"compute_capability", gpu.capability},
                    {"free_memory", gpu.freeBytes},
                    {"memory", gpu.totalBytes},
                    {"name", gpu.name}});
  return {{"cores", host.facts.cores},
          {"gpus", std::move(gpus)},
          {"memory", host.facts.memoryBytes},
          {"name", host.name}};
}

int printDetected(const launch::HostList &hosts,
                  const launch::RemoteOptions &remote,
                  const std::string &target, bool printsJson) {
  llvm::Expected<launch::Survey> survey = launch::surveyHosts(
      hosts, remote,
      target.empty() ? std::nullopt : std::optional(target == "cuda"),
      launch::Reach::survey);
  if (!survey)
    return fail(toString(survey.takeError()));
  for (const std::string &note : survey->notes)
    llvm::errs() << "partita: note: " << note << '\n';
  if (!printsJson) {
    llvm::outs() << survey->machineFile;
    return kSuccess;
  }
  llvm::outs() << dumpJson(
                      {{"hosts", llvm::map_to_vector(survey->hosts, asJson)}},
                      /*indent=*/1)
               << '\n';
  return kSuccess;
}

Json summaryOf(const cost::Machine &machine) {
  Json groups = Json::array();
  for (const cost::DeviceGroup &group : machine.groups) {
    const cost::DeviceKind &kind = group.kind;
    groups.push_back(
        {{"capability", cost::computeCapabilityOf(kind)},
         {"devices", group.size()},
         {"kind", kind.name},
         {"type",
          kind.type ? Json(std::string(cost::nameOf(*kind.type))) : Json()}});
  }
  Json summary = {{"groups", std::move(groups)},
                  {"name", machine.name},
                  {"nodes", machine.nodes()}};
  if (machine.price() > 0)
    summary["price"] = machine.price();
  return summary;
}

int printShortForm(const std::string &text) {
  llvm::Expected<cost::ExpandedShortForm> form = cost::expandShortForm(text);
  if (!form)
    return fail("found '" + text +
                "', expected an existing file or a short form; " +
                toString(form.takeError()));
  llvm::outs() << "# " << form->meaning << '\n' << form->file;
  return kSuccess;
}

} // namespace

int runMachines(const Words &words) {
  Command line(
      "machines",
      "[FILE | SHORT-FORM]\n       partita machines --detect [--hosts "
      "HOST,...] > FILE",
      "Lists the device and link presets of machine files, or checks and "
      "summarizes a machine file. For a short form such as 8xh100, it prints "
      "the machine file. Presets come from data sheets; for measured "
      "figures, use partita profile.");
  bool isThisHost = false;
  line.toggle(
      "--this-host",
      "print a machine file with nominal (unmeasured) figures for this host",
      isThisHost);
  bool detects = false;
  line.toggle("--detect",
              "print a machine file with the hosts' GPUs (or CPU cores, if "
              "they have none) and the measured links between them",
              detects);
  bool printsJson = false;
  line.toggle("--json",
              "print JSON instead: the nodes and groups of each machine, or "
              "with --detect the cores, memory and GPUs of each host",
              printsJson);
  std::string target;
  line.choice("--target", {"cpu", "cuda"},
              "the devices to detect (default: cuda if all hosts have GPUs)",
              target);
  launch::HostList hosts;
  launch::RemoteOptions remote;
  addHostOptions(line,
                 "detect these hosts, with N devices each (default: this host, "
                 "and all GPUs)",
                 hosts, remote);
  line.leadWith({"--detect", "--hosts", "--this-host"});
  if (std::optional<int> code = line.parse(words))
    return *code;
  if (line.operands.size() > 1)
    return line.usageError("expected one machine file at most");
  if (detects && (isThisHost || !line.operands.empty()))
    return line.usageError("--detect writes a machine file, and takes neither "
                           "a file nor --this-host");
  if (!detects && !(hosts.empty() && target.empty()))
    return line.usageError("--hosts and --target belong to --detect");
  if (printsJson && !detects && line.operands.empty())
    return line.usageError("--json needs --detect or a machine");
  if (detects)
    return printDetected(hosts, remote, target, printsJson);
  if (isThisHost && !line.operands.empty())
    return line.usageError("--this-host writes a machine file and reads none");
  if (isThisHost) {
    std::string text = frontend::machineFileOfThisHost();
    llvm::outs() << text;
    return text.empty() ? fail("/proc does not describe this host; partita "
                               "profile measures it")
                        : kSuccess;
  }
  if (line.operands.empty()) {
    listPresets();
    return kSuccess;
  }
  if (!printsJson && cost::isShortForm(line.operands.front()))
    return printShortForm(line.operands.front());
  auto machines = cost::loadMachines(line.operands.front());
  if (!machines)
    return fail(toString(machines.takeError()));
  if (printsJson) {
    llvm::outs() << dumpJson({{"machines",
                               llvm::map_to_vector(*machines, summaryOf)}},
                             /*indent=*/1)
                 << '\n';
    return kSuccess;
  }
  for (const cost::Machine &machine : *machines)
    describe(machine);
  return kSuccess;
}

} // namespace partita::driver
