//===- Shards.h - Whole tensors and the shards of ranks ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_STEP_SHARDS_H
#define PARTITA_RUNTIME_STEP_SHARDS_H

#include "partita/backend.h"
#include "step/Chunks.h"
#include "step/StartValues.h"

#include <span>

namespace partita {

/// Writes a range of a tile of a variable to the buffer.
using TileReader =
    std::function<void(const Variable &, const Tile &, Range, std::byte *)>;

/// Fills one rank's shards of a variable, and returns their bytes.
std::int64_t loadVariable(const Program &program, const Variable &variable,
                          const TileReader &read, const Rank &rank);

/// The same for the start values of all variables, which `threads` threads
/// convert and quantize. With `showsProgress`, a long load prints how far it
/// is.
void loadVariables(const Program &program, const StartValues &values,
                   const Rank &rank, int threads, bool showsProgress);

/// Returns what this rank contributes to a range of a tensor; nothing where
/// another rank owns its tile. Its streams are idle.
std::vector<std::byte> copyOwnedPart(const Program &program,
                                     const Tensor &tensor, Range chunk,
                                     const Rank &rank);

/// Copies such a part of any rank to its place in `whole`, which is the range.
void placePart(const Program &program, const Tensor &tensor, Range chunk,
               int rank, std::span<const std::byte> part, std::byte *whole);

/// Returns that range on rank 0, and nothing on the others. All ranks call it
/// with their parts.
std::vector<std::byte> gatherParts(const Program &program, const Tensor &tensor,
                                   Range chunk, std::vector<std::byte> part,
                                   World &world);

/// Gives `take` each chunk of a tensor on rank 0. All ranks call this.
void gatherChunks(const Program &program, const Tensor &tensor, World &world,
                  const Rank &rank,
                  const std::function<void(std::vector<std::byte> &)> &take);

/// Returns what a worker holds of a range of a tensor.
std::vector<std::byte> copyOfPart(const Program &program, const Tensor &tensor,
                                  Range chunk, const Rank &rank);

/// Returns what this rank contributes to a range of a result of `predict()`.
/// A host buffer that holds it is emptied, unless it `keepsBuffer`.
std::vector<std::byte> takePrediction(const Program &program,
                                      const Tensor &tensor, Range range,
                                      Rank &rank, bool keepsBuffer = false);

/// Returns true for a variable that whoever calls the steps may write.
bool isWritable(const Variable &variable);

/// Fills one rank's shards of a variable from an array as files have it.
void writeVariable(const Program &program, const Variable &variable,
                   const ArrayView &array, const Rank &rank);

/// Returns the one f32 that a tensor of the step's figures holds.
float readNumber(const Program &program, const Tensor &tensor,
                 const Rank &rank);

} // namespace partita

#endif // PARTITA_RUNTIME_STEP_SHARDS_H
