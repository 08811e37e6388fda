partita_add_library(PartitaCost
  AttentionCost.cpp
  AttentionRoute.cpp
  CacheModel.cpp
  CallCost.cpp
  Collectives.cpp
  GpuCost.cpp
  LaunchShape.cpp
  LinearAttentionCost.cpp
  OpCost.cpp
  PlannedCudnn.cpp
  RoutedCost.cpp
  StagedCopies.cpp
  LINK PartitaNNKernels PartitaMachine PartitaSPMD)
