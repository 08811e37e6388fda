#===- CMakeLists.txt - options, the training loop and its reports --------===#
#
# Part of the Partita project, under the Apache License v2.0 with LLVM
# Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
#
#===----------------------------------------------------------------------===#

partita_add_runtime_library(PartitaRuntimeTrain
  AssumptionGuard.cpp
  Balance.cpp
  BestMetric.cpp
  BucketMembers.cpp
  CheckpointLoading.cpp
  Checkpointing.cpp
  CodedMean.cpp
  DilocoSync.cpp
  Evaluation.cpp
  ExpertLoad.cpp
  ForwardBatches.cpp
  FragmentShards.cpp
  GossipSync.cpp
  GradientGuard.cpp
  GradientInspection.cpp
  HostMemory.cpp
  Identity.cpp
  InputComparison.cpp
  Job.cpp
  KernelChoice.cpp
  Logging.cpp
  LogitsCheck.cpp
  LrSchedule.cpp
  Mixing.cpp
  ModelValues.cpp
  Options.cpp
  Outputs.cpp
  Rank.cpp
  RankContext.cpp
  RankRun.cpp
  Reference.cpp
  ReleasedProgram.cpp
  ReplicaChecks.cpp
  Report.cpp
  Resumption.cpp
  RunProgram.cpp
  Scores.cpp
  SelfCheck.cpp
  SiteState.cpp
  StepPlan.cpp
  StepRunner.cpp
  Supervisor.cpp
  TensorBoard.cpp
  TraceFile.cpp
  TrainingLoop.cpp
  Variables.cpp
  Vote.cpp
  WeightAverage.cpp
  LINK PartitaRuntimeCheckpoint PartitaRuntimeData PartitaRuntimeTrace)
