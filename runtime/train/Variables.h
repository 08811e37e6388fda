//===- Variables.h - Parameters into and out of arenas ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Start values come from fill values and safetensors files; results are
// gathered from the ranks' tiles into whole tensors.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TRAIN_VARIABLES_H
#define PARTITA_TRAIN_VARIABLES_H

#include "base/Tile.h"
#include "checkpoint/TensorFiles.h"
#include "data/StartValues.h"
#include "partita/backend.h"

#include <memory>

namespace partita {

/// Fills one rank's tiles of all variables.
void loadVariables(const Program &program, const StartValues &values, int rank,
                   Device &device, std::byte *arena);

/// The whole tensor on rank 0, nothing on the others. All ranks call it, while
/// their streams are idle.
std::vector<std::byte> gatherTensor(const Program &program,
                                    const Tensor &tensor, World &world,
                                    Device &device, const std::byte *arena);

/// Writes gradients, which are multiplied by `factor`, to a file. All ranks
/// call it, and rank 0 writes.
void saveGradients(const Program &program, float factor,
                   const std::string &path, World &world, Device &device,
                   const std::byte *arena);

/// The same for the model as it is after `step` steps.
void saveModel(const Program &program, const HostState &host, std::int64_t step,
               const std::string &path, World &world, Device &device,
               const std::byte *arena);

/// Compares, bit by bit, what ranks of a replica hold of the same tile.
/// Returns the first variable whose copies differ, or null; the same on all
/// ranks, which all call it while their streams are idle.
const Tensor *findDifferingCopy(const Program &program, World &world,
                                Device &device, const std::byte *arena);

} // namespace partita

#endif // PARTITA_TRAIN_VARIABLES_H
