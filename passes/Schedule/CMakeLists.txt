partita_add_passes(Schedule
  ArenaPlanner.cpp
  BucketSchedule.cpp
  ClassMemory.cpp
  FunctionSchedule.cpp
  GradientNorm.cpp
  GroupStatistics.cpp
  LossSection.cpp
  Moves.cpp
  Overlap.cpp
  BufferAssignment.cpp
  PruneWaits.cpp
  ScheduleBuilder.cpp
  ScheduleProgram.cpp
  ServerSchedule.cpp
  SplitHalos.cpp
  SyncLowering.cpp
  LINK PartitaSimulator PartitaNN PartitaSPMD PartitaLayouts)
