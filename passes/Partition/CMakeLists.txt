partita_add_passes(Partition
  ClassProgram.cpp
  PartitionProgram.cpp
  LINK PartitaNN PartitaSPMD PartitaLayouts)
