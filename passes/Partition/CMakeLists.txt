partita_add_passes(Partition
  ClassProgram.cpp
  MicroBatches.cpp
  MicroStep.cpp
  PartitionProgram.cpp
  PrepareAccumulation.cpp
  RestrictFastAttention.cpp
  SampleFlow.cpp
  SplitMicroBatches.cpp
  LINK PartitaNN PartitaSPMD PartitaLayouts)
