//===- Settings.h - What the compiler has recorded --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_SETTINGS_H
#define PARTITA_RUNTIME_IO_SETTINGS_H

#include "io/TrainingNotes.h"
#include "partita/program.h"

#include <string_view>

namespace partita {

/// Returns the value of one of Program::settings, or "".
inline std::string settingOf(const Program &program, std::string_view name) {
  for (const auto &[own, value] : program.settings)
    if (own == name)
      return value;
  return "";
}

/// True if the loss is a sum of terms. Its labels then have arrays of their own
/// names, and the step itself leaves out those that are ignored.
inline bool hasLossTerms(const Program &program) {
  return !settingOf(program, kTermWeightsSetting).empty();
}

} // namespace partita

#endif // PARTITA_RUNTIME_IO_SETTINGS_H
