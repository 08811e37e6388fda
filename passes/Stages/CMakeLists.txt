partita_add_passes(Stages
  AssignStages.cpp
  Copies.cpp
  Cuts.cpp
  Defaults.cpp
  LayerChain.cpp
  NamedStages.cpp
  PreparePipeline.cpp
  SampleCosts.cpp
  Sources.cpp
  StageModel.cpp
  StepLayers.cpp
  Summary.cpp
  LINK PartitaNN PartitaDist PartitaLayouts PartitaCost PartitaCalibration
       PartitaPartition PartitaRecompute)
