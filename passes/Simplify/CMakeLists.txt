set(LLVM_TARGET_DEFINITIONS Passes.td)
mlir_tablegen(Passes.h.inc -gen-pass-decls -name Simplify)
add_public_tablegen_target(PartitaSimplifyPassIncGen)

partita_add_library(PartitaSimplify
  DowncastDoubles.cpp
  FoldTransposes.cpp
  Rewrites.cpp
  SplitProjections.cpp
  UnmergeBatch.cpp
  LINK PartitaNN
  DEPENDS PartitaSimplifyPassIncGen)
