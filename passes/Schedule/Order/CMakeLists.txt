partita_add_library(PartitaPipelineOrders
  CallOrders.cpp
  Clock.cpp
  Folding.cpp
  ListScheduler.cpp
  Schedule.cpp)

partita_add_passes(PipelineSchedule
  OrderCalls.cpp
  PlaceTransfers.cpp
  StageSpeeds.cpp
  StepProblem.cpp
  LINK PartitaPipelineOrders PartitaCost PartitaNN PartitaSPMD)
