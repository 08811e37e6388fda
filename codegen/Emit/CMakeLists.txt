partita_add_library(PartitaCodegenEmit
  Channels.cpp
  GeneratedKernels.cpp
  LibraryKernels.cpp
  Moves.cpp
  Numbers.cpp
  ScalarCode.cpp
  Schedule.cpp
  SmallUpdates.cpp
  Splits.cpp
  Text.cpp
  LINK PartitaNNKernels PartitaNN PartitaDist PartitaSPMD PartitaLayouts
  DEPENDS PartitaNNIncGen PartitaDistIncGen PartitaSPMDIncGen)
