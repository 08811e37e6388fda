//===- TensorFiles.h - Variables in safetensors files -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Tensors are stored under their names and in their logical shapes, so that a
// file says nothing about the plan that wrote it.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_CHECKPOINT_TENSORFILES_H
#define PARTITA_RUNTIME_CHECKPOINT_TENSORFILES_H

#include "checkpoint/HostState.h"
#include "checkpoint/MomentConverter.h"
#include "checkpoint/ReplicaFile.h"
#include "checkpoint/Store.h"
#include "io/WeightsFile.h"

namespace partita {

std::vector<const Tensor *> variablesOf(const Program &program,
                                        std::initializer_list<Role> roles);

/// Returns what kParametersFile holds, in its order.
std::vector<const Tensor *> modelVariables(const Program &program,
                                           const HostState &host);

/// Returns what kOptimizerFile holds, in its order.
std::vector<const Tensor *> optimizerVariables(const Program &program,
                                               const HostState &host);

/// Returns a writer for a file of `tensors`, whose names get `prefix`.
SafetensorsWriter announceTensors(const Program &program,
                                  const std::vector<const Tensor *> &tensors,
                                  const std::string &prefix,
                                  const HostState &host);

/// The tensors of a checkpoint, as the variables of a program.
class CheckpointReader {
public:
  /// Throws an `Error` that lists what does not fit the program.
  CheckpointReader(const Program &program, const Checkpoint &checkpoint);

  /// A ChunkReader.
  void read(const Tensor &tensor, Range chunk, std::byte *out) const;
  /// Writes a range of a tile of a variable.
  void readTile(const Variable &variable, const Tile &tile, Range range,
                std::byte *out) const;
  bool has(const Tensor &tensor) const { return stored.count(&tensor) > 0; }

  const std::shared_ptr<const WeightsFile> parameters;
  /// Set if the checkpoint has the replicas of the program's plan.
  std::optional<ReplicaFile> replicas;
  /// Says how the state is converted for this program; empty if it is not.
  std::string conversion;

private:
  const std::shared_ptr<const WeightsFile> optimizer;
  MomentConverter converter;
  std::map<const Tensor *, std::pair<const Variable *, ArrayView>> stored;
};

} // namespace partita

#endif // PARTITA_RUNTIME_CHECKPOINT_TENSORFILES_H
