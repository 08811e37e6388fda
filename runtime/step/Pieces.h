//===- Pieces.h - Which rank snapshots which part of the state --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_STEP_PIECES_H
#define PARTITA_RUNTIME_STEP_PIECES_H

#include "base/Tile.h"
#include "partita/backend.h"

namespace partita {

/// A range of the tile that `worker` has of Program::variables[variable]. It
/// lies in the arena of `rank`, in the nth of that rank's shards.
struct Piece {
  std::int64_t variable = 0, shard = 0;
  int rank = 0, worker = 0;
  Range range;
};

/// Returns the elements of a rank's shard of a variable that are up to date.
Range currentRange(const Program &program, const Variable &variable,
                   const Rank &rank, const LocalShard &shard,
                   const std::vector<OwnedShard> &owned);

/// Returns the pieces of all ranks in their order. All ranks call this.
std::vector<Piece> gatherPieces(const std::vector<Piece> &mine, World &world);

/// Who snapshots state that several ranks of a replica hold.
enum class Keeping {
  /// Each of them keeps an equal part.
  shared,
  /// The first keeps all. It can then save without the others.
  first,
  /// `first` where that costs little and can help, and `shared` otherwise.
  automatic
};

/// Given all that each rank holds, in the order of ranks, returns what each
/// keeps. Of equal pieces, every element is kept once.
std::vector<Piece> dividePieces(const Program &program,
                                const std::vector<Piece> &held,
                                Keeping keeping);

} // namespace partita

#endif // PARTITA_RUNTIME_STEP_PIECES_H
