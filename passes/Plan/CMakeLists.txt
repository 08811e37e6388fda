set(LLVM_TARGET_DEFINITIONS Passes.td)
mlir_tablegen(Passes.h.inc -gen-pass-decls -name Plan)
add_public_tablegen_target(PartitaPlanPassIncGen)

partita_add_library(PartitaPlan
  AssignSplits.cpp
  ChooseSync.cpp
  ExpandCoupled.cpp
  LayerSplits.cpp
  PlanReader.cpp
  PropagateSplits.cpp
  SplitText.cpp
  Splits.cpp
  SyncText.cpp
  TensorParallel.cpp
  LINK PartitaSimplify PartitaCost PartitaNN PartitaDist PartitaLayouts
  DEPENDS PartitaPlanPassIncGen)
