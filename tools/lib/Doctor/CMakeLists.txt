partita_add_library(PartitaDoctor EXCEPTIONS
  GraphBuilder.cpp
  Log.cpp
  Models.cpp
  ScriptTrial.cpp
  SlowKernels.cpp
  TimedSteps.cpp
  TrialRunner.cpp
  Trials.cpp
  Updates.cpp
  LINK PartitaLaunch PartitaOnnxProto)
