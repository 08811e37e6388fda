//===- CalibrationFile.h - The file of measured times -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Keeps and writes the points of a calibration; its format is described in
// passes/Analysis/Calibration/Calibration.h. The file is always complete: it is
// written beside its place and renamed.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_MEASURE_CALIBRATIONFILE_H
#define PARTITA_MEASURE_CALIBRATIONFILE_H

#include "measure/Target.h"

namespace partita::measure {

/// A call among the first ranks of a world.
struct CallSpec {
  /// "threads", "processes", "hosts" or "shared".
  std::string level;
  /// "all_reduce", "reduce_scatter", "all_gather" or "exchange".
  std::string call;
  /// Of an all_reduce, an `Algorithm`; of an exchange "neighbours", or "".
  std::string algorithm;
  int ranks = 2;
  int perNode = 1;
  std::int64_t bytes = 0;
};

class CalibrationFile {
public:
  /// Times of this device. Reads `path` if it is there: its points are kept.
  /// Throws `Error` for a file that is no calibration, and for one of another
  /// device, unless `overwrites` says that it may be lost.
  CalibrationFile(std::string path, Fingerprint device, bool overwrites);

  /// What there is of a launch; 0 `times`: nothing.
  Measured timeOf(const LaunchSpec &launch, NodeLoad load) const;
  /// How many times it was measured.
  std::int64_t timesOf(const CallSpec &call) const;
  /// Of the fixed costs, which are measured together.
  std::int64_t timesOfCosts() const {
    return costs.empty() ? 0 : costs.begin()->second.times;
  }
  const std::map<std::string, Measured> &fixedCosts() const { return costs; }
  /// Of a call that was measured.
  double secondsOf(const CallSpec &call) const;

  /// Combines it with what is there.
  void add(const LaunchSpec &launch, NodeLoad load, const Measured &time);
  /// `cpuSeconds`: what a rank takes of the processors.
  void add(const CallSpec &call, const Measured &time, double cpuSeconds);
  void addCosts(const std::map<std::string, Measured> &measured);

  std::size_t launchCount() const { return launches.size(); }
  std::size_t callCount() const { return calls.size(); }
  const std::string &path() const { return name; }

  /// Writes the file if there is something new. Throws `Error`.
  void save();
  /// The same if the last time is more than two seconds ago.
  void saveNowAndThen();

private:
  std::string name;
  Fingerprint device;
  struct Point {
    Measured time{0, 0, 0};
    double cpuSeconds = 0;
    /// Of a call between hosts: the seconds of each time.
    std::vector<double> all;
  };
  void read(bool overwrites);

  /// By what identifies a point, as a JSON object.
  std::map<std::string, Point> launches, calls;
  /// Their order in the file.
  std::vector<std::string> launchOrder, callOrder;
  std::map<std::string, Measured> costs;
  bool isChanged = false;
  std::chrono::steady_clock::time_point saved =
      std::chrono::steady_clock::now();
};

} // namespace partita::measure

#endif // PARTITA_MEASURE_CALIBRATIONFILE_H
