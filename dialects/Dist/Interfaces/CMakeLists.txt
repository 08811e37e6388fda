partita_add_library(PartitaLayouts
  Downcasts.cpp
  Layouts.cpp
  Messages.cpp
  PipelineChoice.cpp
  PlanSettings.cpp
  Replicas.cpp
  ShardingRules.cpp
  Stages.cpp
  SyncMethods.cpp
  ValueLayouts.cpp
  LINK PartitaNN PartitaDist PartitaMachine PartitaSPMD
  DEPENDS PartitaNNIncGen PartitaDistIncGen PartitaSPMDIncGen)
