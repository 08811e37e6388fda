//===- LibraryRank.h - What programs and functions share --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_LIBRARY_LIBRARYRANK_H
#define PARTITA_RUNTIME_LIBRARY_LIBRARYRANK_H

#include "library/Model.h"
#include "library/Seats.h"
#include "step/RankDevice.h"
#include "step/RankParts.h"
#include "step/StartValues.h"
#include "step/ViolationNote.h"

#include <set>

namespace partita::library {

/// Where a handle's initial values come from.
struct WeightSource {
  std::string weights, folder;

  StartValues open(const Program &program,
                   const VariableFilter &needs = {}) const {
    return {program, weights, needs, /*entry=*/0, folder};
  }
};

/// One rank of a handle. One thread at a time uses it, under the
/// target::ThreadSettings of its seat. Its streams must have been drained
/// before it is destroyed.
class LibraryRank : public RankDevice {
public:
  LibraryRank(const Model &model, Seat &seat, const PartitaOptions &options,
              Failure &failure);
  virtual ~LibraryRank() = default;

  /// Loads the rank's values, and makes its kernels and communicators. All
  /// ranks call this together, and throw together if a file is at fault.
  void open(const PartitaOptions &options, const WeightSource &source);

  /// Returns when both streams are idle.
  void finishStreams();

protected:
  /// This does not communicate.
  virtual void load(const WeightSource &source) = 0;
  /// This is called when `emitted` exists.
  virtual void start(const PartitaOptions &options) = 0;

  /// Calls `work`, which issues the function `name` of the emitted code.
  void issue(const std::string &name, const std::function<void()> &work);
  /// Returns which assumption has been broken since the last call, or "". The
  /// streams are idle.
  std::string takeViolation(const std::string &when);

  const Model &model;
  const Program &program;
  const int index;
  const MachineShare share;
  /// True if other ranks are threads of this handle.
  const bool hasSiblings;
  const Backend backend;
  Failure &failure;
  std::unique_ptr<World> world;
  std::optional<Rank::Parts> parts;
  std::optional<Rank> rank;
  std::optional<ViolationNote> violations;
  std::unique_ptr<RankProgram> emitted;

private:
  std::set<std::string> issued;
};

} // namespace partita::library

#endif // PARTITA_RUNTIME_LIBRARY_LIBRARYRANK_H
