#===- CMakeLists.txt - options, data, files and the training loop ---------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

partita_add_runtime_library(PartitaRuntimeCore
  CallCheck.cpp
  Communicator.cpp
  Device.cpp
  Expected.cpp
  Failure.cpp
  File.cpp
  Json.cpp
  Labels.cpp
  Loader.cpp
  NpyFile.cpp
  Options.cpp
  Rank.cpp
  RankLog.cpp
  RankRun.cpp
  Report.cpp
  RunProgram.cpp
  Safetensors.cpp
  SampleOrder.cpp
  Samples.cpp
  ServerGroups.cpp
  Signals.cpp
  SyntheticSamples.cpp
  Tables.cpp
  Tile.cpp
  Timeline.cpp
  TraceFile.cpp
  Types.cpp
  Variables.cpp
  Watchdog.cpp
  WorkQueue.cpp
  LINK Threads::Threads)
