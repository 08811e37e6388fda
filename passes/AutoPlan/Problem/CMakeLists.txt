partita_add_library(PartitaPlanner
  GridCost.cpp
  GridEstimate.cpp
  GridProblem.cpp
  Planner.cpp
  StepGraph.cpp
  Walk.cpp
  LINK PartitaSearch PartitaSimulator PartitaPlan PartitaNN PartitaDist)
