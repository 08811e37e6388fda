add_subdirectory(Order)

partita_add_passes(Schedule
  AlignBatchNorms.cpp
  ArenaPlanner.cpp
  Borders.cpp
  Bucket.cpp
  BucketSchedule.cpp
  ChooseAlgorithms.cpp
  ClassMemory.cpp
  DowncastCollectives.cpp
  Fragments.cpp
  FunctionSchedule.cpp
  GradientNorm.cpp
  GroupStatistics.cpp
  InPlaceSums.cpp
  HoistWeightCasts.cpp
  JoinMoments.cpp
  LocalizeReplicas.cpp
  LoopOverlap.cpp
  LowerSmallState.cpp
  LowerTransfers.cpp
  Mailboxes.cpp
  Mixing.cpp
  Moves.cpp
  Overlap.cpp
  BufferAssignment.cpp
  PruneWaits.cpp
  Rings.cpp
  ScheduleBuilder.cpp
  ScheduleProgram.cpp
  ServerSchedule.cpp
  ShardedReads.cpp
  SplitHalos.cpp
  SyncLowering.cpp
  Timeline.cpp
  LINK PartitaCalibration PartitaSimulator PartitaNN PartitaNNKernels
    PartitaSPMD PartitaLayouts)
