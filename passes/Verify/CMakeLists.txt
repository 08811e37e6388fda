partita_add_passes(Verify
  PrintIterationSpaces.cpp
  VerifyImport.cpp
  VerifyTrain.cpp
  VerifyPlan.cpp
  VerifyPartition.cpp
  Placement.cpp
  PartCheck.cpp
  WholeOperation.cpp
  VerifySchedule.cpp
  ArenaUse.cpp
  MatchCollectives.cpp
  MendedBorders.cpp
  RemapSources.cpp
  LINK PartitaNNKernels PartitaNN PartitaSPMD PartitaLayouts)
