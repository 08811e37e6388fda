set(LLVM_TARGET_DEFINITIONS SPMDOps.td)
mlir_tablegen(SPMDDialect.h.inc -gen-dialect-decls -dialect=spmd)
mlir_tablegen(SPMDDialect.cpp.inc -gen-dialect-defs -dialect=spmd)
mlir_tablegen(SPMDEnums.h.inc -gen-enum-decls)
mlir_tablegen(SPMDEnums.cpp.inc -gen-enum-defs)
mlir_tablegen(SPMDAttrs.h.inc -gen-attrdef-decls -attrdefs-dialect=spmd)
mlir_tablegen(SPMDAttrs.cpp.inc -gen-attrdef-defs -attrdefs-dialect=spmd)
mlir_tablegen(SPMDInterfaces.h.inc -gen-op-interface-decls)
mlir_tablegen(SPMDInterfaces.cpp.inc -gen-op-interface-defs)
mlir_tablegen(SPMDOps.h.inc -gen-op-decls)
mlir_tablegen(SPMDOps.cpp.inc -gen-op-defs)
add_public_tablegen_target(PartitaSPMDIncGen)

partita_add_library(PartitaSPMD
  DirectionOps.cpp
  Entries.cpp
  LayerNames.cpp
  Offload.cpp
  OwnShards.cpp
  SPMDDialect.cpp
  ScheduleVerifiers.cpp
  StepOrder.cpp
  Verifiers.cpp
  LINK PartitaDist
  DEPENDS PartitaSPMDIncGen PartitaDistIncGen)
