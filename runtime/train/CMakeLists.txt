#===- CMakeLists.txt - options, the training loop and its reports --------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

partita_add_runtime_library(PartitaRuntimeTrain
  Agreement.cpp
  BackgroundVote.cpp
  Balance.cpp
  Evaluation.cpp
  GradientGuard.cpp
  Identity.cpp
  LrSchedule.cpp
  ModelValues.cpp
  Options.cpp
  Outputs.cpp
  Rank.cpp
  RankRun.cpp
  ReplicaAverage.cpp
  Report.cpp
  Resumption.cpp
  RunProgram.cpp
  SelfCheck.cpp
  StepPlan.cpp
  TensorBoard.cpp
  TraceFile.cpp
  TrainingLoop.cpp
  Variables.cpp
  LINK PartitaRuntimeCheckpoint PartitaRuntimeData PartitaRuntimeTrace)
