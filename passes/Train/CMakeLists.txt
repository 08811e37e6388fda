partita_add_passes(Train
  AddAdapters.cpp
  AppendLoss.cpp
  BuildGradients.cpp
  ExpandTraining.cpp
  FreezeParameters.cpp
  NarrowProducts.cpp
  Parameters.cpp
  RuleText.cpp
  SetDropout.cpp
  StabilizeNumerics.cpp
  LINK PartitaNN)
