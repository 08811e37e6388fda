partita_add_library(PartitaPlanCost
  ChainCost.cpp
  DeviceCost.cpp
  Divisions.cpp
  Footprint.cpp
  GridCost.cpp
  GridEstimate.cpp
  GridPlan.cpp
  GridProblem.cpp
  LayerChain.cpp
  RankLoads.cpp
  SetupCost.cpp
  StateCost.cpp
  StepChain.cpp
  StepGraph.cpp
  Walk.cpp
  LINK PartitaPlanApply PartitaSolver PartitaCalibration PartitaSimulator
       PartitaPipelineOrders)
