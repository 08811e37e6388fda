//===- StartValues.h - What variables start from ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_STEP_STARTVALUES_H
#define PARTITA_RUNTIME_STEP_STARTVALUES_H

#include "io/WeightsFile.h"

namespace partita {

/// The files with start values, opened once per process.
class StartValues {
public:
  /// Opens `weights` (the user's file or directory, may be empty) and, when
  /// that does not have everything, the file that came with the program. Throws
  /// one `Error` that lists every variable that is missing or has another
  /// shape. It knows nothing of variables that this process does not need.
  /// A further `entry` comes with a file of its own. `folder` is the emitted
  /// one, by default that of the running program.
  StartValues(const Program &program, const std::string &weights,
              const VariableFilter &needs = {}, std::size_t entry = 0,
              const std::string &folder = "");

  /// Writes a range of a tile of the variable, dense and in its type.
  void read(const Variable &variable, const Tile &tile, Range range,
            std::byte *out) const;
  /// Returns what a variable starts from. A host variable may have nothing.
  std::optional<StoredValue> valueOf(const Variable &variable) const;
  /// Returns the value that the compiler has given a variable, if that is
  /// known.
  std::optional<StoredValue> ownValueOf(const Variable &variable) const;
  /// Returns the user's file, or null.
  const WeightsFile *chosenFile() const { return chosen.get(); }
  /// Lets go of the pages that have been read.
  void evict() const;

private:
  /// Notes where the variable is stored; returns what is wrong, or "".
  std::string locate(const Variable &variable);

  const Program &program;
  std::shared_ptr<const WeightsFile> chosen, own;
  /// True if `chosen` is a PEFT adapter, which leaves the rest to the model.
  bool isAdapterOnly = false;
  std::map<const Variable *, StoredValue> stored;
};

} // namespace partita

#endif // PARTITA_RUNTIME_STEP_STARTVALUES_H
