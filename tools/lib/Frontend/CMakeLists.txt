partita_add_library(PartitaFrontend
  Diagnostics.cpp
  Model.cpp
  ModelFlags.cpp
  ThisHost.cpp
  Workload.cpp
  LINK PartitaPhases PartitaCalibration PartitaNNImport PartitaRuntimeBase)
