//===- Snapshot.h - A copy of the state in host memory ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each rank copies its pieces, so that the job holds the state of each replica
// once. A snapshot in place copies nothing and reads the arenas instead, which
// is right only while all ranks pause.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_STEP_SNAPSHOT_H
#define PARTITA_RUNTIME_STEP_SNAPSHOT_H

#include "partita/backend.h"
#include "step/Chunks.h"
#include "step/Pieces.h"

#include <map>
#include <set>

namespace partita {

class Snapshot {
public:
  /// All ranks make theirs together.
  Snapshot(const Program &program, const Rank &rank,
           const std::vector<OwnedShard> &owned, Keeping keeping, World &world);

  /// Host memory that `allocate` takes on this rank.
  std::int64_t bytes() const { return inPlace ? 0 : copiedBytes; }
  void allocate();

  /// All ranks or none call this, before `allocate`.
  void leaveInPlace() { inPlace = true; }
  bool isInPlace() const { return inPlace; }
  /// Whether ranks other than 0 have a part of it.
  bool isSharded() const { return !keepers.empty(); }
  /// Those ranks.
  const std::set<int> &otherKeepers() const { return keepers; }

  /// Copies this rank's part; its streams are idle.
  void take();

  /// Bytes of one piece of a rank's part.
  struct Extent {
    std::int64_t piece = 0, offset = 0, bytes = 0;
  };
  /// The result is valid until the next call.
  const std::byte *find(const Extent &extent) const;

  /// What one rank has of a chunk: a range of a tile.
  struct Part {
    int rank;
    Extent extent;
    const Tile &tile;
    Range range;
  };
  /// Returns the parts of a chunk of a replica's variable. Rank 0 knows those
  /// of all ranks, and the others know their own.
  std::vector<Part> partsOf(int replica, const Tensor &tensor,
                            Range chunk) const;

  /// Gives the bytes of another rank, valid until the next call.
  using Fetch = std::function<const std::byte *(int rank, const Extent &)>;
  /// Assembles a chunk of a replica's variable, on rank 0.
  void read(int replica, const Tensor &tensor, Range chunk, std::byte *out,
            const Fetch &fetch) const;
  /// Gives `take` the chunks of the first replica's variable, on rank 0. All
  /// ranks call this.
  void gather(const Tensor &tensor, World &world,
              const std::function<void(const void *, std::size_t)> &take) const;

private:
  /// A range of a tile, which is piece `number` of `rank`.
  struct Kept {
    int rank;
    std::int64_t number;
    Tile tile;
    Range range;
  };
  struct Copy {
    /// `source` is an offset in the arenas, and `offset` one in `memory`.
    std::int64_t source, bytes, offset;
  };

  const Rank &owner;
  bool inPlace = false;
  std::vector<Copy> copies;
  std::int64_t copiedBytes = 0;
  std::vector<std::byte> memory;
  /// In place, this holds the extent that was asked for last.
  mutable std::vector<std::byte> window;
  std::set<int> keepers;
  const bool knowsAll;
  /// By replica and variable.
  std::multimap<std::pair<int, const Tensor *>, Kept> pieces;
};

} // namespace partita

#endif // PARTITA_RUNTIME_STEP_SNAPSHOT_H
