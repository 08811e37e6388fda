partita_add_library(PartitaSimulator
  Cohorts.cpp
  CollectiveCost.cpp
  MemoryCurve.cpp
  ProgramCost.cpp
  RankPlaces.cpp
  Shares.cpp
  SimEngine.cpp
  Simulator.cpp
  SteadyState.cpp
  StepSketch.cpp
  WhatIf.cpp
  LINK PartitaCost)
