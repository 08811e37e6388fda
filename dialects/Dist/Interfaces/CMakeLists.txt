partita_add_library(PartitaLayouts Layouts.cpp SyncMethods.cpp ValueLayouts.cpp
  LINK PartitaNN PartitaDist PartitaSPMD
  DEPENDS PartitaNNIncGen PartitaDistIncGen PartitaSPMDIncGen)
