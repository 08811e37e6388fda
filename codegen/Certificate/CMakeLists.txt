partita_add_library(PartitaCertificate
  Certificate.cpp
  LaunchFacts.cpp
  MoveTables.cpp
  PhaseText.cpp
  LINK PartitaNN PartitaSPMD PartitaLayouts)
