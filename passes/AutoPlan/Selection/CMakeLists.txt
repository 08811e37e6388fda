partita_add_passes(AutoPlan
  AutoPlan.cpp
  DeviceChoice.cpp
  Finalists.cpp
  GossipSearch.cpp
  Lowered.cpp
  PipelineSearch.cpp
  RepeatedBlocks.cpp
  Savings.cpp
  Search.cpp
  ShortTrials.cpp
  Trials.cpp
  LINK PartitaPlanner PartitaCalibration PartitaPartition PartitaRecompute
       PartitaSimulator PartitaStaging PartitaVerify)
