partita_add_passes(Train
  AddAdapters.cpp
  AppendLoss.cpp
  BuildGradients.cpp
  ChooseStorage.cpp
  CompressWeights.cpp
  ExpandGroupNorms.cpp
  ExpandTraining.cpp
  FreezeParameters.cpp
  JoinPads.cpp
  LinearLayers.cpp
  MixedPrecision.cpp
  Parameters.cpp
  Rematerialize.cpp
  RuleText.cpp
  SetDropout.cpp
  StabilizeNumerics.cpp
  LINK PartitaNN PartitaSimplify)
