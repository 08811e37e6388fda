partita_add_library(PartitaCertificate
  Certificate.cpp
  LaunchFacts.cpp
  MoveTables.cpp
  PhaseText.cpp
  ShardTable.cpp
  LINK PartitaNN PartitaNNKernels PartitaSPMD PartitaLayouts PartitaRuntimeIO)
