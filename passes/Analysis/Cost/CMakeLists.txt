partita_add_library(PartitaCost
  CacheModel.cpp
  CallCost.cpp
  Collectives.cpp
  LaunchShape.cpp
  OpCost.cpp
  LINK PartitaNNKernels PartitaMachine PartitaSPMD)
