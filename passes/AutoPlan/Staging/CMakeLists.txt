partita_add_library(PartitaStaging
  Balance.cpp
  ChainCost.cpp
  Divisions.cpp
  PipelineCandidate.cpp
  PipelinePlanner.cpp
  RankLoads.cpp
  StepChain.cpp
  LINK PartitaPlanner PartitaPipelineOrders PartitaRecompute PartitaStages)
