partita_add_library(PartitaLayouts
  Downcasts.cpp
  GossipScheme.cpp
  Layouts.cpp
  Messages.cpp
  PipelineChoice.cpp
  PlanSettings.cpp
  Replicas.cpp
  RowShards.cpp
  ServerScheme.cpp
  ShardingRules.cpp
  Stages.cpp
  SyncMethods.cpp
  ValueLayouts.cpp
  ZeroScheme.cpp
  LINK PartitaNN PartitaDist PartitaMachine PartitaSPMD
  DEPENDS PartitaNNIncGen PartitaDistIncGen PartitaSPMDIncGen)
