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
  CallerInspection.cpp
  CallerLink.cpp
  CheckpointLoading.cpp
  Checkpointing.cpp
  CodedMean.cpp
  DilocoSync.cpp
  Evaluation.cpp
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
  LabelSums.cpp
  Logging.cpp
  LogitsCheck.cpp
  LrSchedule.cpp
  Mixing.cpp
  ModelValues.cpp
  OptimizerStart.cpp
  Options.cpp
  OuterOptimizer.cpp
  Outputs.cpp
  OwnData.cpp
  Rank.cpp
  RankContext.cpp
  RankRun.cpp
  Reference.cpp
  ReleasedProgram.cpp
  ReplicaChecks.cpp
  ReplicaSync.cpp
  Report.cpp
  Resumption.cpp
  RunProgram.cpp
  ScheduleTable.cpp
  Scores.cpp
  SelfCheck.cpp
  SiteState.cpp
  StepMetrics.cpp
  StepPlan.cpp
  StepRunner.cpp
  Supervisor.cpp
  TensorBoard.cpp
  TraceFile.cpp
  TrainingLoop.cpp
  Variables.cpp
  Vote.cpp
  WeightAverage.cpp
  LINK PartitaCommRelay
    PartitaRuntimeCheckpoint PartitaRuntimeData PartitaRuntimeTrace)
