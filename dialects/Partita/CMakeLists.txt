set(LLVM_TARGET_DEFINITIONS PartitaDialect.td)
mlir_tablegen(PartitaDialect.h.inc -gen-dialect-decls)
mlir_tablegen(PartitaDialect.cpp.inc -gen-dialect-defs)
add_public_tablegen_target(PartitaDialectIncGen)

partita_add_library(PartitaDialect LayerName.cpp PartitaDialect.cpp
  DEPENDS PartitaDialectIncGen)
