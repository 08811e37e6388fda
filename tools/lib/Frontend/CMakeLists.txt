partita_add_library(PartitaFrontend
  Diagnostics.cpp
  Model.cpp
  ThisHost.cpp
  Workload.cpp
  LINK PartitaPhases PartitaCalibration PartitaNNImport PartitaRuntimeBase)
