partita_add_library(PartitaOptimizers
  Optimizer.cpp
  Optimizers.cpp
  UpdateFormula.cpp)
