partita_add_library(PartitaCost
  AttentionRoute.cpp
  CacheModel.cpp
  CallCost.cpp
  Collectives.cpp
  GpuCost.cpp
  LaunchShape.cpp
  OpCost.cpp
  LINK PartitaNNKernels PartitaMachine PartitaSPMD)
