partita_add_passes(Phases
  Configure.cpp
  DebugOutput.cpp
  FunctionFlags.cpp
  FurtherEntry.cpp
  Inspection.cpp
  PhaseFlags.cpp
  PinnedRewrites.cpp
  Pipelines.cpp
  Registration.cpp
  SampleMixing.cpp
  Settings.cpp
  StoredRequest.cpp
  TrainFlags.cpp
  LINK PartitaSimplify PartitaTrain PartitaFuse PartitaPartition
       PartitaDirections PartitaOffload
       PartitaPlanSearch PartitaRecompute PartitaSchedule PartitaVerify
       PartitaPipelineSchedule PartitaRuntimeIO)
