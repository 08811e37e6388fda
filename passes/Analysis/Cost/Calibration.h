//===- Calibration.h - Measured times of a machine --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The calibration file that `partita profile` writes, in JSON, with a line for
// each point:
//
//   {"calibration": 1,
//    "fingerprint": {"device": "cpu", "processor": "...", "cores": 2,
//                    "memory_bytes": 25e9,
//                    "libraries": "oneDNN 2.6.2, Open MPI 4.1.4",
//                    "runtime": "0.1.0"},
//    "date": "2026-01-31T12:00:00Z",
//    "costs": {"launch": {"seconds": 2e-7, "spread": 0.1}, ...},
//    "launches": [
//     {"kernel": "nn.conv", "inputs": ["64x1x28x28", "6x1x5x5", "6"],
//      "outputs": ["64x6x28x28"], "params": {"strides": [1, 1], ...},
//      "threads": 1, "busy": 2, "seconds": 1.8e-4, "spread": 0.02,
//      "times": 3}, ...],
//    "calls": [
//     {"level": "processes", "call": "all_reduce", "algorithm": "ring",
//      "ranks": 4, "per_node": 4, "bytes": 65536, "seconds": 2e-4,
//      "cpu_seconds": 9e-5, "spread": 0.05, "times": 3}, ...]}
//
// `device` is cpu (also where it is missing) or cuda. Of a GPU, `cores` are its
// multiprocessors, `memory_bytes` those of the GPU, and the libraries begin
// with the driver.
//
// Among the costs are "sequence", of the launches of a small step one after the
// other, and "alone", the sum of what each of them takes by itself.
//
// A launch is described as in LaunchShape.h, a tensor as its sizes, followed by
// ":8" where an element has 8 bytes and not 4. `threads` and `busy` are the
// Load under which it was measured, `seconds` is the smallest of so many
// `times`, each of which is the median of some milliseconds, and `spread` how
// much longer the second smallest took, as a share of `seconds`. `bytes` of a
// call are those of CallShape, `cpu_seconds` what a rank's communication takes
// of the processors meanwhile.
//
// Levels: "threads" joins ranks that are threads of a process, "processes"
// those of a node, "hosts" nodes. "shared" joins ranks that share a GPU and
// communicate through the memory of the host.
//
// Refused: files of more than 32 MiB or 200,000 points, nesting deeper than 16,
// and values out of their ranges; every message says where, what was found and
// what was expected.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_COST_CALIBRATION_H
#define PARTITA_PASSES_ANALYSIS_COST_CALIBRATION_H

#include "passes/Analysis/Cost/CallCost.h"
#include "passes/Analysis/Cost/LaunchShape.h"
#include <map>

namespace partita::cost {

/// What times depend on beside sizes.
struct Fingerprint {
  std::string processor;
  /// Of a GPU its multiprocessors.
  int64_t cores = 0;
  /// Bytes.
  double memory = 0;
  /// The libraries that kernels and channels call, and the runtime's version.
  std::string libraries, runtime;
  DeviceType device = DeviceType::cpu;
};

/// The mean of a number of measurements.
struct Measurement {
  double seconds = 0;
  /// Their standard deviation, as a share of `seconds`.
  double spread = 0;
  int64_t times = 0;
};

/// "2 cores of PROCESSOR" or "a GPU, PROCESSOR".
std::string describeDevice(const Fingerprint &fingerprint);

struct LaunchPoint {
  LaunchShape shape;
  Load load;
  Measurement time;
};

/// How the ranks of a call reach each other.
enum class LinkLevel { threads, processes, hosts, shared };
llvm::StringRef nameOf(LinkLevel level);
std::optional<LinkLevel> parseLinkLevel(llvm::StringRef name);

struct CallPoint {
  LinkLevel level = LinkLevel::processes;
  CallShape call;
  Measurement time;
  /// Seconds of the processors that a rank's part of the call takes.
  double cpuSeconds = 0;
};

struct Calibration {
  /// The file's name, for messages.
  std::string name;
  Fingerprint fingerprint;
  /// UTC, as in "2026-01-31T12:00:00Z".
  std::string date;
  /// What has no size, by name: "launch" (a kernel that does nothing), "event"
  /// (from a record on the comm stream to the wake-up of a waiting compute
  /// stream), of CPUs "handover" (from an issue to its begin on an idle comm
  /// stream) and "core" (a short loop on a core that nobody else uses, which
  /// tells whether somebody does), of GPUs "issue" (what the host takes to
  /// queue a kernel).
  std::map<std::string, Measurement> costs;
  std::vector<LaunchPoint> launches;
  std::vector<CallPoint> calls;
  /// What it was read from.
  std::string text;

  bool hasLevel(LinkLevel level) const;
};

/// Reads a calibration file. On failure `error` is "NAME: where: what was
/// found, what was expected".
std::optional<Calibration>
readCalibration(llvm::StringRef text, llvm::StringRef name, std::string &error);
/// The same of a file; one that cannot be read is an error, too.
std::optional<Calibration> loadCalibration(const std::string &path,
                                           std::string &error);

/// The members "kernel", "inputs", "outputs" and "params" of a launch as a JSON
/// object.
std::string describeLaunch(const LaunchShape &shape);

/// Whole days from the calibration's date to `now` (seconds since 1970, UTC).
int64_t ageInDays(const Calibration &calibration, int64_t now);

/// Why the times may no longer be right on `host`: another processor, more or
/// fewer cores, much other memory, another version of the runtime where the
/// host's is known. Empty where nothing speaks against them.
std::string foreignTo(const Calibration &calibration, const Fingerprint &host);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_COST_CALIBRATION_H
