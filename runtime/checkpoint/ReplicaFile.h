//===- ReplicaFile.h - Each replica's state in a checkpoint -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The other tensor files hold the average, from which any plan can resume. This
// one lets the plan that wrote it go on exactly: it has each variable that
// steps change, with a first dimension that counts replicas.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_CHECKPOINT_REPLICAFILE_H
#define PARTITA_RUNTIME_CHECKPOINT_REPLICAFILE_H

#include "checkpoint/Index.h"
#include "io/Safetensors.h"
#include "step/Chunks.h"

namespace partita {

/// Writes a chunk of a replica's tensor to the buffer.
using ReplicaReader =
    std::function<void(int replica, const Tensor &, Range, std::byte *)>;

/// What each replica has of its own: the variables that steps change.
std::vector<const Tensor *> changingVariables(const Program &program);

/// Records in `index` whose replicas the program's checkpoints hold, if any.
void describeReplicas(const Program &program, CheckpointIndex &index);
/// Returns true if a checkpoint holds replicas that mix as the program's do.
bool hasReplicasOf(const CheckpointIndex &index, const Program &program);
/// Returns a note for the user if a run cannot use the replicas of the
/// checkpoint that it resumes, and "" otherwise.
std::string noteOnReplicas(const CheckpointIndex &before,
                           const CheckpointIndex &now);

/// Writes a chunk of the average of a variable to `out`.
void readAverage(const Program &program, const ReplicaReader &read,
                 const Tensor &tensor, Range chunk, std::byte *out);

class ReplicaFile {
public:
  /// Returns a writer that expects each of `changingVariables` in turn, once
  /// for each replica.
  static SafetensorsWriter announce(const Program &program);

  /// Throws `Error` if the file does not fit the program.
  ReplicaFile(const Program &program, const std::string &path);

  bool has(const Tensor &tensor) const { return file.find(tensor.name); }
  /// A ReplicaReader.
  void read(int replica, const Tensor &tensor, Range chunk,
            std::byte *out) const;

private:
  Safetensors file;
};

} // namespace partita

#endif // PARTITA_RUNTIME_CHECKPOINT_REPLICAFILE_H
