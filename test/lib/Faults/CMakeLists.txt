partita_add_passes(Faults
  InjectFault.cpp
  ProgramFaults.cpp
  LINK PartitaNN PartitaSPMD PartitaLayouts)
