partita_add_passes(Plan
  AssignSplits.cpp
  ChooseSync.cpp
  ExpandCoupled.cpp
  LayerSplits.cpp
  PlanOptions.cpp
  PlanReader.cpp
  PlanWriter.cpp
  PropagateSplits.cpp
  SplitText.cpp
  Splits.cpp
  SyncText.cpp
  TensorParallel.cpp
  LINK PartitaSimplify PartitaCost PartitaNN PartitaDist PartitaLayouts
       PartitaRecompute PartitaStages PartitaRuntimeIO PartitaRuntimeText)
