//===- Scatter.h - Gives ranks their shards of a checkpoint -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_CHECKPOINT_SCATTER_H
#define PARTITA_RUNTIME_CHECKPOINT_SCATTER_H

#include "checkpoint/ReplicaFile.h"
#include "partita/backend.h"
#include "step/Chunks.h"

namespace partita {

/// Gives every rank its shards of `tensors`, which rank 0 reads. All ranks call
/// it, while their streams are idle.
void scatterVariables(const Program &program,
                      const std::vector<const Tensor *> &tensors,
                      const ChunkReader &read, const Rank &rank, World &world);
/// The same for the changing variables of each replica.
void scatterReplicas(const Program &program, const ReplicaReader &read,
                     const Rank &rank, World &world);

} // namespace partita

#endif // PARTITA_RUNTIME_CHECKPOINT_SCATTER_H
