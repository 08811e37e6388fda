partita_add_library(PartitaPlanner
  Allocator.cpp
  DeviceCost.cpp
  Footprint.cpp
  GridCost.cpp
  GridEstimate.cpp
  GridPlan.cpp
  GridProblem.cpp
  Planner.cpp
  Recipes.cpp
  Remedy.cpp
  SetupCost.cpp
  StepGraph.cpp
  StepPlanner.cpp
  Walk.cpp
  LINK PartitaAllocation PartitaSearch PartitaSimulator PartitaPartition
       PartitaPlan PartitaNN PartitaLayouts)
