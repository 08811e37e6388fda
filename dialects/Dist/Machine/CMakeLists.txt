partita_add_library(PartitaMachine
  GpuEfficiency.cpp
  HostMemory.cpp
  Machine.cpp
  MachineAttribute.cpp
  RankDevices.cpp
  LINK PartitaDist PartitaSPMD PartitaRuntimeText)
