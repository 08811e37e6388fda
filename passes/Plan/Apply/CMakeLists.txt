partita_add_passes(PlanApply
  ApplyPlan.cpp
  ApplyStages.cpp
  AssignSplits.cpp
  ChooseSync.cpp
  Copies.cpp
  DomainLoops.cpp
  ExpandCoupled.cpp
  MicroBatches.cpp
  NamedStages.cpp
  PreparePipeline.cpp
  PropagateSplits.cpp
  Sources.cpp
  Splits.cpp
  StepLayers.cpp
  Summary.cpp
  TensorParallel.cpp
  LINK PartitaPlanRequest PartitaPartition PartitaRecompute)
