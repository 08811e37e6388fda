set(LLVM_TARGET_DEFINITIONS Passes.td)
mlir_tablegen(Passes.h.inc -gen-pass-decls -name Train)
add_public_tablegen_target(PartitaTrainPassIncGen)

partita_add_library(PartitaTrain
  AppendLoss.cpp
  BuildGradients.cpp
  ExpandTraining.cpp
  NarrowProducts.cpp
  StabilizeNumerics.cpp
  LINK PartitaNN
  DEPENDS PartitaTrainPassIncGen)
