#===- CMakeLists.txt - snapshots and checkpoints -------------------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

partita_add_runtime_library(PartitaRuntimeCheckpoint
  Amendment.cpp
  BlockMap.cpp
  HostState.cpp
  Index.cpp
  MomentConverter.cpp
  ReplicaFile.cpp
  Rescue.cpp
  Saver.cpp
  Scatter.cpp
  SharedWriter.cpp
  SnapshotLink.cpp
  Store.cpp
  TensorFiles.cpp
  LINK PartitaRuntimeStep)
