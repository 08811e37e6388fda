# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception

# What a step needs, whether the trainer or the library calls it.
partita_add_runtime_library(PartitaRuntimeStep
  Agreement.cpp
  BucketMembers.cpp
  Chunks.cpp
  GradientGuard.cpp
  LabelRules.cpp
  Pieces.cpp
  Rank.cpp
  Shards.cpp
  Snapshot.cpp
  StartValues.cpp
  ViolationNote.cpp
  WeightAverage.cpp
  LINK PartitaCommGroup PartitaRuntimeIO)
