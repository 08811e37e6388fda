//===- Calibration.h - Measured times of a machine --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What `partita profile` has measured. docs/reference/file-formats.md has the
// file format and its limits.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_CALIBRATION_CALIBRATION_H
#define PARTITA_PASSES_ANALYSIS_CALIBRATION_CALIBRATION_H

#include "passes/Analysis/Cost/CallCost.h"
#include "passes/Analysis/Cost/LaunchShape.h"
#include "llvm/Support/Error.h"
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

/// Reads a calibration file. An error is "NAME: where: what was found, what was
/// expected".
llvm::Expected<Calibration> readCalibration(llvm::StringRef text,
                                            llvm::StringRef name);
llvm::Expected<Calibration> loadCalibration(const std::string &path);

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

#endif // PARTITA_PASSES_ANALYSIS_CALIBRATION_CALIBRATION_H
