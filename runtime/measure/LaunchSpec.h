//===- LaunchSpec.h - A launch by kernel and sizes --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What a calibration file says of a launch: the kernel's name in the IR, the
// sizes of its tensors and its parameters. passes/Analysis/Cost/Calibration.h
// describes the file; the compiler and this program know it from there.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_MEASURE_LAUNCHSPEC_H
#define PARTITA_MEASURE_LAUNCHSPEC_H

#include "core/Json.h"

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

  const TensorSpec &input(std::size_t i) const { return at(inputs, i, "in"); }
  const TensorSpec &output(std::size_t i) const {
    return at(outputs, i, "out");
  }
  /// A parameter's values; an `Error` without it.
  const Dims &list(const std::string &param) const;
  std::int64_t number(const std::string &param,
                      std::int64_t fallback = 0) const;
  bool has(const std::string &param) const { return params.count(param) > 0; }
  /// Of all tensors.
  std::size_t bytes() const;

private:
  const TensorSpec &at(const std::vector<TensorSpec> &tensors, std::size_t i,
                       const char *what) const;
};

/// The members "kernel", "inputs", "outputs" and "params" of a JSON object, in
/// that order and without braces: equal launches have equal texts.
std::string jsonOf(const LaunchSpec &launch);
/// Reads them from an object; throws `Error`.
LaunchSpec parseLaunch(const Json &object);

} // namespace partita::measure

#endif // PARTITA_MEASURE_LAUNCHSPEC_H
