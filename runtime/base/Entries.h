//===- Entries.h - The shapes of a program ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_BASE_ENTRIES_H
#define PARTITA_RUNTIME_BASE_ENTRIES_H

#include "partita/entries.h"

namespace partita {

/// Refers to the entries of a run. A plain program is the only one of its run.
class Entries {
public:
  explicit Entries(const Program &only) : first(only) {}
  explicit Entries(const std::vector<Entry> &all)
      : first(all.at(0).program), all(&all) {}

  std::size_t size() const { return all ? all->size() : 1; }
  const Program &operator[](std::size_t entry) const {
    return all ? (*all)[entry].program : first;
  }
  bool trains(std::size_t entry) const { return !all || (*all)[entry].trains; }
  std::string nameOf(std::size_t entry) const {
    return all ? (*all)[entry].name : "";
  }

  /// Returns the entries that train, or those that evaluate or predict. Of the
  /// latter, the ones that do nothing else come first.
  std::vector<std::size_t> select(bool forTraining) const;
  /// Returns the most that any entry needs of an arena on a rank.
  std::int64_t bytesOf(std::vector<std::int64_t> Program::*arena,
                       int rank) const;
  /// Returns the variables that an entry has for itself, behind the state.
  std::vector<Variable> ownVariables(std::size_t entry) const;
  /// Throws `Error` if the tables of an entry contradict each other or those of
  /// the first.
  void check() const;

  const Program &first;

private:
  const std::vector<Entry> *all = nullptr;
};

} // namespace partita

#endif // PARTITA_RUNTIME_BASE_ENTRIES_H
