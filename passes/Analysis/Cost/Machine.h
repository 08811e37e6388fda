//===- Machine.h - What a cluster is made of --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The machine file, in YAML:
//
//   name: four machines with two cards each
//   groups:
//     - nodes: 4
//       devices: 2            # on each node; 1 where it is missing
//       kind: a100-80         # a preset (partita machines lists them), or any
//       memory: 80 GB         # name; figures given here win over the preset's
//       flops: 19.5 T         # per second, in single precision
//       bandwidth: 2039 GB/s  # of the memory
//       price: 3.20           # of a device for an hour, in any currency
//       node_price: 1.50      # of a node for an hour, without its devices
//       cores: 16             # of a machine, where devices are CPUs: its ranks
//                             # share them; without it a device has its own
//       threads: 4            # of a rank; else cores / ranks on the node
//       containers: 2         # nodes that share one machine's cores; else 1
//       calibration: a.json   # measured times, see below
//   links:
//     inside: nvlink-3        # a preset, or the figures
//     between:
//       kind: ethernet-25     # a preset that the figures below change; left
//                             # out where both of them are given
//       bandwidth: 25 Gbit/s  # of one direction
//       latency: 20 us        # before the first byte arrives
//       sharing: node         # one port for all devices of a node; or device,
//                             # a port for each
//       oversubscription: 3   # of the switch: what its ports together could
//                             # send over what it can pass on; 1 where missing
//       burst: 60 KB          # of a link that is shaped by a token bucket:
//                             # what may pass at once after a pause
//   calibration: host.json
//
// `inside` joins the devices of a node, `between` the nodes. Where `sharing` is
// missing the preset decides; without a preset devices have ports of their own
// inside and share one between. Units are B, KB, MB, GB, TB (powers of 1000),
// the same per second, kbit/s, Mbit/s, Gbit/s, and us, ms, s. Files of more
// than 1 MiB are refused.
//
// A calibration is a file of measured times (Calibration.h), named relative to
// the machine file. In a group it is that of its devices, whose figures need
// not be given then; beside the groups it is that of all groups without one.
// The links that the file measured are those of the machine, unless `links`
// says otherwise. A link takes its calibration, too:
//
//     inside: {calibration: host.json, level: threads}
//
// with the level threads (ranks of one process), processes (of one node),
// hosts, or shared (ranks that share a GPU). The default is processes inside a
// node and hosts between nodes.
//
// A calibration of a CPU is refused for GPUs, and the other way round.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_COST_MACHINE_H
#define PARTITA_PASSES_ANALYSIS_COST_MACHINE_H

#include "passes/Analysis/Cost/Collectives.h"
#include "llvm/ADT/ArrayRef.h"
#include "llvm/ADT/StringRef.h"
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace partita::cost {

class DeviceCurves;
class LinkCurves;
struct Calibration;

/// What a node does while something is computed or sent.
struct Load {
  /// Threads that each rank computes with.
  int64_t threads = 1;
  /// Ranks of the node that compute at the same time, this one included.
  int64_t busyRanks = 1;
};

/// Where a predicted time comes from, from the surest to the least sure.
enum class Basis { measured, interpolated, extrapolated, preset };
/// "measured", ...
llvm::StringRef nameOf(Basis basis);

/// A predicted time.
struct Estimate {
  double seconds = 0;
  /// One standard deviation as a share of `seconds`: of the measurement, or
  /// what the interpolation is off by where it can be tested. Without meaning
  /// for presets.
  double relativeError = 0;
  Basis basis = Basis::preset;
};

/// What devices of a kind are: those of the targets that programs have.
enum class DeviceType { cpu, cuda };
/// "cpu" or "cuda".
llvm::StringRef nameOf(DeviceType type);

/// A device as its data sheet has it.
struct DeviceKind {
  std::string name;
  /// Bytes.
  double memory = 0;
  /// Operations per second in single precision, without tensor cores.
  double flops = 0;
  /// Bytes per second between the device and its memory.
  double bandwidth = 0;
  /// Where the figures come from.
  std::string source;
  /// Measured times; null: the figures are all that is known.
  std::shared_ptr<const DeviceCurves> curves = nullptr;
  /// Nothing where a machine file describes a device by its figures only.
  std::optional<DeviceType> type = std::nullopt;
};

/// Who has a port of a link to himself.
enum class Sharing { device, node };

/// A link as its standard has it, in one direction of one port.
struct LinkKind {
  std::string name;
  AlphaBeta cost;
  std::string source;
  Sharing sharing = Sharing::device;
  /// What all ports together could send over what the switch between them can
  /// pass on; at least 1.
  double oversubscription = 1;
  /// Bytes that may pass at once after a pause, as on links that are shaped by
  /// a token bucket: containers, virtual machines; 0: none.
  double burst = 0;
  /// Measured times; null: alpha and beta are all that is known.
  std::shared_ptr<const LinkCurves> curves = nullptr;

  /// Seconds for each byte of a device when `senders` devices of every node
  /// send at the same time.
  double betaOf(int64_t senders) const;
};

/// Nodes that are alike.
struct DeviceGroup {
  int64_t nodes = 1;
  int64_t devices = 1;
  DeviceKind kind;
  /// Of a device for an hour, and of a node without its devices; 0: not given.
  double price = 0, nodePrice = 0;
  /// Cores that the ranks of a machine share; 0: devices compute by themselves,
  /// and calls take no time from them.
  int64_t cores = 0;
  /// Threads of a rank; 0: as programs choose them, cores / ranks on the node.
  int64_t threads = 0;
  /// Nodes that are containers of one machine, with links of their own.
  int64_t containers = 1;

  int64_t size() const { return nodes * devices; }
  bool isHost() const { return cores > 0; }
  /// Threads of each of `ranks` ranks on a node.
  int64_t threadsOf(int64_t ranks) const;
  /// Of the whole group for an hour; 0: no price is given.
  double hourly() const;
};

struct Machine {
  std::string name;
  std::vector<DeviceGroup> groups;
  LinkKind inside, between;
  /// The files that measured times come from.
  std::vector<std::shared_ptr<const Calibration>> calibrations;

  int64_t nodes() const;
  /// How many ranks it has place for.
  int64_t devices() const;
  /// The most devices that a node has.
  int64_t devicesOfNode() const;
  /// Of the whole machine for an hour; 0 where a group has no price.
  double price() const;
  /// What ranks that are placed node by node have for each other when all of
  /// them communicate at the same time and share what they have to share.
  LinkKind linkOf(int64_t ranks) const;
};

/// Devices and links whose figures are published.
llvm::ArrayRef<DeviceKind> deviceKinds();
llvm::ArrayRef<LinkKind> linkKinds();
const DeviceKind *findDeviceKind(llvm::StringRef name);
const LinkKind *findLinkKind(llvm::StringRef name);

/// Reads a machine file. `name` is for messages; on failure `error` is
/// "NAME:LINE:COLUMN: what is wrong, what was expected".
std::optional<Machine> readMachine(llvm::StringRef text, llvm::StringRef name,
                                   std::string &error);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_COST_MACHINE_H
