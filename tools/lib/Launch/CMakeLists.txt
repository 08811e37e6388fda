partita_add_library(PartitaLaunch EXCEPTIONS
  Cluster.cpp
  Connection.cpp
  Datasets.cpp
  Dependencies.cpp
  DetectedMachine.cpp
  Flags.cpp
  Gpus.cpp
  HostFacts.cpp
  Libraries.cpp
  LocalLauncher.cpp
  Mirror.cpp
  MpiLauncher.cpp
  Network.cpp
  OpenMpi.cpp
  Placement.cpp
  Process.cpp
  ProgramCache.cpp
  RunDirectory.cpp
  RunMachine.cpp
  RunResult.cpp
  RunStart.cpp
  Shipping.cpp
  Staging.cpp
  Survey.cpp
  Training.cpp
  LINK PartitaPhases PartitaCodegenProgram PartitaRuntimeTrain)
