partita_add_library(PartitaMachine
  GpuEfficiency.cpp
  Machine.cpp
  MachineAttribute.cpp
  RankDevices.cpp
  LINK PartitaDist PartitaSPMD PartitaRuntimeText)
