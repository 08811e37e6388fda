partita_add_library(PartitaPlanner
  GridCost.cpp
  GridEstimate.cpp
  GridProblem.cpp
  Planner.cpp
  StepGraph.cpp
  Walk.cpp
  LINK PartitaSearch PartitaCost PartitaPlan PartitaNN PartitaDist)
