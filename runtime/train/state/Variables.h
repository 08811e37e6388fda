//===- Variables.h - Saves and compares the variables -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Results are gathered from the ranks' tiles, a chunk at a time.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_STATE_VARIABLES_H
#define PARTITA_RUNTIME_TRAIN_STATE_VARIABLES_H

#include "base/Tile.h"
#include "checkpoint/TensorFiles.h"
#include "partita/backend.h"
#include "step/Shards.h"

#include <memory>

namespace partita {

/// These copy elements of f32 or bf16 from and to an offset of the arenas, and
/// round to nearest. The streams are idle.
void readFloats(const Rank &rank, std::int64_t offset, DType type,
                float *values, std::int64_t count);
void writeFloats(const Rank &rank, std::int64_t offset, DType type,
                 const float *values, std::int64_t count);

/// Writes gradients, which are multiplied by `factor`, to a file. All ranks
/// call it, and rank 0 writes.
void saveGradients(const Program &program, float factor,
                   const std::string &path, World &world, const Rank &rank);

/// The same for the model as it is after `step` steps.
void saveModel(const Program &program, const HostState &host, std::int64_t step,
               const std::string &path, World &world, const Rank &rank);

/// Compares, bit by bit, what ranks of a replica hold of the same tile.
/// Returns the first variable whose copies differ, or null; the same on all
/// ranks, which all call it while their streams are idle.
const Tensor *findDifferingCopy(const Program &program, World &world,
                                const Rank &rank);

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_STATE_VARIABLES_H
