partita_add_passes(Fuse
  FuseEpilogues.cpp
  FusePointwise.cpp
  LowerNormalize.cpp
  LINK PartitaNN PartitaSPMD PartitaLayouts)
