//===- KernelChecks.h - Library kernels against plain loops -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_CHECK_KERNELCHECKS_H
#define PARTITA_RUNTIME_TRAIN_CHECK_KERNELCHECKS_H

#include "base/Routes.h"
#include "partita/device.h"

#include <map>
#include <optional>

namespace partita {

/// Runs each distinct matmul, convolution and attention that this thread has
/// made, and says how many. Only attention is shrunk for that. Operands borrow
/// the idle `arena`. Throws `Error` for the first that differs from its
/// definition.
std::string checkKernels(Stream &stream, DeviceRange arena = {});

/// Does the same for attention and experts, but returns what is wrong with the
/// routes that can be avoided.
std::map<Route, std::string> findFaultyRoutes(Stream &stream,
                                              DeviceRange arena);

/// This records how one engine of a matmul or convolution fared in the check.
struct EngineTrial {
  std::string call, engine;
  /// This is empty if the result was right.
  std::string fault = {};
  double seconds = 0;
};

/// Gives the entry of `engineChoices` to try for a call, or none.
using EngineToTry = std::function<std::optional<int>(const std::string &call)>;

std::vector<EngineTrial> tryEngines(Stream &stream, DeviceRange arena,
                                    const EngineToTry &choiceOf, bool isTimed);

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_CHECK_KERNELCHECKS_H
