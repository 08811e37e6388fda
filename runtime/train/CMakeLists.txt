#===- CMakeLists.txt - options, the training loop and its reports --------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

partita_add_runtime_library(PartitaRuntimeTrain
  GradientGuard.cpp
  Options.cpp
  Rank.cpp
  RankRun.cpp
  Report.cpp
  RunProgram.cpp
  TensorBoard.cpp
  TraceFile.cpp
  Variables.cpp
  LINK PartitaRuntimeData PartitaRuntimeTrace)
