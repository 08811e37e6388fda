//===- Averages.h - The moving averages of parameters -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_BASE_AVERAGES_H
#define PARTITA_RUNTIME_BASE_AVERAGES_H

#include "partita/program.h"

#include <algorithm>

namespace partita {

inline bool hasAverages(const Program &program) {
  return std::any_of(
      program.variables.begin(), program.variables.end(),
      [](const Variable &each) { return !each.averageOf.empty(); });
}

/// Returns the parameter of which `variable` is the average, or else
/// `variable`.
inline const Variable &averagedBy(const Program &program,
                                  const Variable &variable) {
  if (!variable.averageOf.empty())
    for (const Variable &each : program.variables)
      if (each.tensor.name == variable.averageOf)
        return each;
  return variable;
}

/// Returns the average of a variable's tensor if it has one, or else `tensor`.
inline const Tensor &averageOf(const Program &program, const Tensor &tensor) {
  for (const Variable &each : program.variables)
    if (each.averageOf == tensor.name && !each.averageOf.empty())
      return each.tensor;
  return tensor;
}

} // namespace partita

#endif // PARTITA_RUNTIME_BASE_AVERAGES_H
