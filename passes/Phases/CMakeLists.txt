partita_add_passes(Phases
  Configure.cpp
  Inspection.cpp
  Pipelines.cpp
  Registration.cpp
  Settings.cpp
  LINK PartitaSimplify PartitaTrain PartitaFuse PartitaPartition
       PartitaPlanSearch PartitaRecompute PartitaSchedule PartitaVerify
       PartitaPipelineSchedule PartitaRuntimeIO)
