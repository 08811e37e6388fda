//===- ModelValues.h - Whose values a model's tensors have ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_STATE_MODELVALUES_H
#define PARTITA_RUNTIME_TRAIN_STATE_MODELVALUES_H

#include "checkpoint/HostState.h"
#include "step/StartValues.h"

namespace partita {

/// Compares the values that the compiler, --weights and a checkpoint have for
/// the tensors of the model. It reads each value at most once.
class ModelValues {
public:
  ModelValues(const Program &program, const StartValues &start)
      : program(program), start(start) {}

  /// Returns the digests of the start values that fall to `rank`: those of the
  /// stages of which it is the first rank.
  std::string digestsOfStages(int rank);
  /// Takes over what another process has returned, and so spares this one from
  /// reading the weights of other stages.
  void adoptDigests(const std::string &text);

  /// Throws `Error` if `file` cannot give the model the state that it
  /// describes: it relies on other frozen weights, or changes what the program
  /// has folded.
  void check(const WeightsFile &file);
  /// Throws `Error` if the program would round a tensor of `file` unasked, or
  /// cannot load one.
  void requireAllOf(const WeightsFile &file);

  /// Identifies what the run starts from if it resumes nothing.
  std::string startDigest() { return digestOfModel(&StartValues::valueOf); }
  /// Identifies the compiler's values; "" if their file is missing.
  std::string ownDigest() { return digestOfModel(&StartValues::ownValueOf); }

  /// Returns what files get of the tensors that no step changes. `saveFrozen`
  /// is the value of that option. `checkpoint`, which may be null, is that of
  /// `step`.
  HostState toSave(const std::string &saveFrozen, const WeightsFile *checkpoint,
                   std::int64_t step);

private:
  using Getter =
      std::optional<StoredValue> (StartValues::*)(const Variable &) const;

  const std::string &digestOf(const StoredValue &value,
                              const Variable &variable);
  bool areEqual(const StoredValue &a, const std::optional<StoredValue> &b,
                const Variable &variable);
  void refuseRounding(const WeightsFile &file);
  std::string digestOfModel(Getter get);
  bool omitsFrozen(const std::string &saveFrozen) const;

  const Program &program;
  const StartValues &start;
  /// By the address and the size of a value's elements.
  std::map<std::pair<const std::byte *, std::size_t>, std::string> digests;
};

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_STATE_MODELVALUES_H
