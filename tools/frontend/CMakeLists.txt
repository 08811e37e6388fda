partita_add_library(PartitaFrontend
  Diagnostics.cpp
  IrFile.cpp
  LossChoice.cpp
  Model.cpp
  ModelFlags.cpp
  ThisHost.cpp
  Version.cpp
  Workload.cpp
  LINK PartitaPhases PartitaCalibration PartitaNNImport PartitaRuntimeBase)
target_compile_definitions(PartitaFrontend PRIVATE
  PARTITA_VERSION="${PROJECT_VERSION}")
