partita_add_library(PartitaLaunch EXCEPTIONS
  Connection.cpp
  Flags.cpp
  LocalDevice.cpp
  Mirror.cpp
  MpiLauncher.cpp
  Placement.cpp
  Process.cpp
  ProgramCache.cpp
  RunDirectory.cpp
  ThreadLauncher.cpp
  Training.cpp
  LINK PartitaPhases PartitaCodegenProgram PartitaRuntimeTrain)
