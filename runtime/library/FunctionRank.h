//===- FunctionRank.h - One rank of a function ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_LIBRARY_FUNCTIONRANK_H
#define PARTITA_RUNTIME_LIBRARY_FUNCTIONRANK_H

#include "library/LibraryRank.h"

namespace partita::library {

enum class Pass { forward, backward };

class FunctionRank final : public LibraryRank {
public:
  using LibraryRank::LibraryRank;

  /// Checks a call and maps the virtual arena to its memory. Throws `BadCall`.
  void bind(Pass pass, const PartitaCall &call);
  /// Runs the call that was bound last, with all other ranks.
  void run(Pass pass, PartitaCall &call);
  /// Waits for the calls so far. Throws `BadValues` for a broken assumption.
  void synchronize();

private:
  void load(const WeightSource &source) override;
  void start(const PartitaOptions &options) override;

  void checkTicket(const PartitaCall &call) const;
  std::byte *temporariesOf(const PartitaCall &call);

  /// A tile of the caller's that has elements.
  struct Argument {
    std::size_t listed;
    std::int64_t offset;
    Dims shape;
    std::string name;
  };
  std::vector<Argument> arguments;
  std::optional<Memory> constants, temporaries;
  std::vector<RankPasses::Region> constantRegions;
  RankPasses *passes = nullptr;
  Event began{*device}, ended{*device};

  /// Each block that a backward call may take has the ticket of its forward
  /// call here.
  std::map<const void *, std::uint64_t> ticketOfBlock;
  std::int64_t chosenSteps = 0;
};

} // namespace partita::library

#endif // PARTITA_RUNTIME_LIBRARY_FUNCTIONRANK_H
