partita_add_library(PartitaLayouts
  DilocoMixing.cpp
  Downcasts.cpp
  EqualOps.cpp
  GossipMixing.cpp
  Layouts.cpp
  Messages.cpp
  PipelineChoice.cpp
  PlanSettings.cpp
  Replicas.cpp
  ReplicaScheme.cpp
  RowShards.cpp
  ServerScheme.cpp
  ShardingRules.cpp
  Stages.cpp
  SyncMethods.cpp
  ValueLayouts.cpp
  ZeroScheme.cpp
  LINK PartitaNN PartitaDist PartitaMachine PartitaSPMD
  DEPENDS PartitaNNIncGen PartitaDistIncGen PartitaSPMDIncGen)
