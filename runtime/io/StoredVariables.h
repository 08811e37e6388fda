//===- StoredVariables.h - Variables as files see them ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_STOREDVARIABLES_H
#define PARTITA_RUNTIME_IO_STOREDVARIABLES_H

#include "io/ArrayView.h"
#include "partita/program.h"

namespace partita {

/// Returns the name under which files hold a variable, or what it is encoded
/// from.
inline const std::string &nameInFiles(const Variable &variable) {
  return variable.source.empty() ? variable.tensor.name : variable.source;
}

inline bool holdsFloats(const Variable &variable) {
  return !variable.source.empty() || isFloating(variable.tensor.type);
}

/// Returns the variables and the host variables.
inline std::vector<const Variable *> allVariables(const Program &program) {
  std::vector<const Variable *> all;
  for (const auto *list : {&program.variables, &program.hostVariables})
    for (const Variable &variable : *list)
      all.push_back(&variable);
  return all;
}

} // namespace partita

#endif // PARTITA_RUNTIME_IO_STOREDVARIABLES_H
