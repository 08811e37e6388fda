partita_add_passes(AutoPlan
  AutoPlan.cpp
  Finalists.cpp
  Search.cpp
  LINK PartitaPlanner PartitaCalibration PartitaSimulator PartitaVerify)
