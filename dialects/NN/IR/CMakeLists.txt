set(LLVM_TARGET_DEFINITIONS NNOps.td)
mlir_tablegen(NNDialect.h.inc -gen-dialect-decls -dialect=nn)
mlir_tablegen(NNDialect.cpp.inc -gen-dialect-defs -dialect=nn)
mlir_tablegen(NNEnums.h.inc -gen-enum-decls)
mlir_tablegen(NNEnums.cpp.inc -gen-enum-defs)
mlir_tablegen(NNAttrs.h.inc -gen-attrdef-decls -attrdefs-dialect=nn)
mlir_tablegen(NNAttrs.cpp.inc -gen-attrdef-defs -attrdefs-dialect=nn)
mlir_tablegen(NNOps.h.inc -gen-op-decls)
mlir_tablegen(NNOps.cpp.inc -gen-op-defs)
set(LLVM_TARGET_DEFINITIONS NNInterfaces.td)
mlir_tablegen(NNInterfaces.h.inc -gen-op-interface-decls)
mlir_tablegen(NNInterfaces.cpp.inc -gen-op-interface-defs)
add_public_tablegen_target(PartitaNNIncGen)
add_dependencies(PartitaNNIncGen PartitaDialectIncGen)

partita_add_library(PartitaNN
  AbsentValues.cpp
  AlignmentOps.cpp
  NNDialect.cpp
  NNOps.cpp
  AttentionOps.cpp
  AxisOps.cpp
  DftOp.cpp
  Encodings.cpp
  ExpertOps.cpp
  Factors.cpp
  Function.cpp
  FusedOp.cpp
  FusedRowsOp.cpp
  GatherOps.cpp
  GroupNormOps.cpp
  InferTypes.cpp
  IterationSpaces.cpp
  LabelSmoothing.cpp
  LayerGradients.cpp
  LinearAttentionOps.cpp
  LocalAttributes.cpp
  NameIndex.cpp
  NamePatterns.cpp
  Pass.cpp
  PointwiseOps.cpp
  Recomputed.cpp
  RecurrentOps.cpp
  RemapOp.cpp
  RemapTable.cpp
  ResultNames.cpp
  RowOps.cpp
  Signature.cpp
  SizeLimits.cpp
  StepOps.cpp
  StepScalars.cpp
  TensorBytes.cpp
  TensorGradients.cpp
  Updates.cpp
  Verifiers.cpp
  VariableVerifiers.cpp
  WindowShapes.cpp
  LINK PartitaDialect PartitaOptimizers
  DEPENDS PartitaNNIncGen)
