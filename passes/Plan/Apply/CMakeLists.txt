partita_add_passes(PlanApply
  ApplyPlan.cpp
  AssignSplits.cpp
  AssignStages.cpp
  ChooseSync.cpp
  Copies.cpp
  ExpandCoupled.cpp
  NamedStages.cpp
  PreparePipeline.cpp
  PropagateSplits.cpp
  Sources.cpp
  Splits.cpp
  StepLayers.cpp
  Summary.cpp
  TensorParallel.cpp
  LINK PartitaPlanRequest PartitaPartition PartitaRecompute PartitaPlanCost)
