//===- Request.h - What to measure, and for how long ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The command line of a measuring program.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_MEASURE_REQUEST_H
#define PARTITA_MEASURE_REQUEST_H

#include "partita/types.h"

#include <chrono>
#include <optional>

namespace partita::measure {

struct Request {

  std::string output = "calibration.json";
  double minutes = 5;
  bool devices = true, links = true;
  /// Replace a file of another host.
  bool overwrite = false;
  /// Started by another measuring program, which has told everything.
  bool isChild = false;
  /// These words start an mpirun that listens only on loopback.
  std::vector<std::string> mpirun;

  using Clock = std::chrono::steady_clock;
  Clock::time_point begin = Clock::now();

  /// When this share of the time is over.
  Clock::time_point until(double share) const {
    return begin + std::chrono::duration_cast<Clock::duration>(
                       std::chrono::duration<double>(share * 60 * minutes));
  }
  double secondsSoFar() const {
    return std::chrono::duration<double>(Clock::now() - begin).count();
  }
};

/// Returns the exit code if the program is to end, as after --help.
std::optional<int> parseRequest(int argc, char **argv, Request &request);

} // namespace partita::measure

#endif // PARTITA_MEASURE_REQUEST_H
