//===- measure.h - Programs that measure launches ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What a program calls that the compiler prints to measure launches, one after
// the other, without training anything.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_MEASURE_H
#define PARTITA_MEASURE_H

#include "partita/device.h"

#include <initializer_list>

namespace partita {

/// A launch: what a calibration file says of it, as a JSON object
/// (passes/Analysis/Cost/Calibration.h), and generated code that does it on the
/// buffers of its inputs and then of its outputs; null for kernels of the
/// library.
struct LaunchToMeasure {
  const char *description;
  void (*call)(Stream &stream, void *const *buffers);
  /// Lower tiers are measured first.
  int tier = 0;
};

/// The main program: adds the times of these launches to the calibration file
/// that the command line names. Where these stand for all generated code,
/// `isWhole`, it also measures kernels of the library, fixed costs and links,
/// so that the file describes the machine. Returns the exit code. There is one
/// for each target; a program links one of them.
int runMeasurement(int argc, char **argv,
                   std::initializer_list<LaunchToMeasure> launches,
                   bool isWhole = false);

} // namespace partita

#endif // PARTITA_MEASURE_H
