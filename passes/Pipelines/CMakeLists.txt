partita_add_passes(Pipelines
  Configure.cpp
  Inspection.cpp
  Pipelines.cpp
  Registration.cpp
  Settings.cpp
  LINK PartitaSimplify PartitaTrain PartitaFuse PartitaPlan PartitaPartition
       PartitaAutoPlan PartitaRecompute PartitaSchedule PartitaVerify
       PartitaPipelineSchedule PartitaStages PartitaRuntimeIO)
