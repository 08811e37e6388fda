partita_add_passes(Schedule
  ArenaPlanner.cpp
  ClassMemory.cpp
  FunctionSchedule.cpp
  GroupStatistics.cpp
  LossScaling.cpp
  LossSection.cpp
  Moves.cpp
  Overlap.cpp
  BufferAssignment.cpp
  PruneWaits.cpp
  ScheduleProgram.cpp
  ServerSchedule.cpp
  SplitHalos.cpp
  LINK PartitaNN PartitaSPMD PartitaLayouts)
