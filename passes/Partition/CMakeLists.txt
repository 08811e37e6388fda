partita_add_passes(Partition
  ClassProgram.cpp
  CutStages.cpp
  KeepExpertRows.cpp
  MicroBatches.cpp
  MicroStep.cpp
  PartitionProgram.cpp
  PrepareAccumulation.cpp
  RestrictFastAttention.cpp
  ReturnGradients.cpp
  SampleFlow.cpp
  SplitMicroBatches.cpp
  StageAxes.cpp
  StagePlaces.cpp
  WeightPrefetches.cpp
  WholeBatch.cpp
  LINK PartitaNN PartitaSPMD PartitaLayouts)
