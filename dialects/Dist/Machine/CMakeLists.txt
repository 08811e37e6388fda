partita_add_library(PartitaMachine
  Machine.cpp
  MachineAttribute.cpp
  LINK PartitaDist PartitaRuntimeText)
