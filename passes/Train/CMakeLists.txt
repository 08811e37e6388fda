partita_add_passes(Train
  AppendLoss.cpp
  BuildGradients.cpp
  ExpandTraining.cpp
  NarrowProducts.cpp
  StabilizeNumerics.cpp
  LINK PartitaNN)
