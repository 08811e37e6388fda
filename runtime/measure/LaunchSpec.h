//===- LaunchSpec.h - A launch by kernel and sizes --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What a calibration file says of a launch: the kernel's name in the IR, the
// sizes of its tensors and its parameters.
// docs/reference/file-formats.md describes the file; the compiler
// and this program know it from there.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_MEASURE_LAUNCHSPEC_H
#define PARTITA_MEASURE_LAUNCHSPEC_H

#include "partita/measure.h"

#include <map>

namespace partita::measure {

struct TensorSpec {
  Dims dims;
  std::size_t elementBytes = 4;

  std::int64_t elements() const { return elementsOf(dims); }
  std::size_t bytes() const {
    return static_cast<std::size_t>(elements()) * elementBytes;
  }
};

/// "64x1x28x28", or "64:8" for elements of 8 bytes, and back; the latter throws
/// `Error`.
std::string textOf(const TensorSpec &tensor);
TensorSpec parseTensor(const std::string &text);

struct LaunchSpec {
  std::string kernel;
  std::vector<TensorSpec> inputs, outputs;
  std::map<std::string, Dims> params;

  /// How to run it; null for a launch that was read from a file.
  const LaunchToMeasure *code = nullptr;

  /// Constructs the kernel on the calling thread. Throws `Error` for sizes that
  /// it refuses.
  LaunchCall prepare(Device &device) const;
  std::int64_t number(const std::string &param,
                      std::int64_t fallback = 0) const;
  /// Of all tensors.
  std::size_t bytes() const;
};

/// A JSON object of "kernel", "inputs", "outputs" and "params": equal launches
/// have equal texts. This and its reader are in CalibrationFile.cpp.
std::string jsonOf(const LaunchSpec &launch);
/// Throws for a text that is no such object.
LaunchSpec parseLaunch(const std::string &json);

} // namespace partita::measure

#endif // PARTITA_MEASURE_LAUNCHSPEC_H
