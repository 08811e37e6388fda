#===- CMakeLists.txt - types, a program's tables, the process ------------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

partita_add_runtime_library(PartitaRuntimeBase
  Entries.cpp
  Failure.cpp
  Grid.cpp
  Host.cpp
  HostShare.cpp
  Launch.cpp
  Notes.cpp
  PackedWeights.cpp
  Parallel.cpp
  ProgramPath.cpp
  Replicas.cpp
  Routes.cpp
  ServerGroups.cpp
  Signals.cpp
  StepBatches.cpp
  TableCheck.cpp
  Tables.cpp
  Tile.cpp
  Types.cpp
  LINK Threads::Threads)
target_compile_definitions(PartitaRuntimeBase PRIVATE
  PARTITA_RUNTIME_VERSION="${PROJECT_VERSION}")
