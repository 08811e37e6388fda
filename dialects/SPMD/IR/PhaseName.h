//===- PhaseName.h - Which functions belong together ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_SPMD_IR_PHASENAME_H
#define PARTITA_DIALECTS_SPMD_IR_PHASENAME_H

#include "dialects/SPMD/IR/SPMDDialect.h"
#include "llvm/ADT/MapVector.h"

namespace partita::spmd {

/// What the functions of all classes that run together have in common: their
/// phase, or the name of another function before it was partitioned.
inline llvm::StringRef phaseNameOf(mlir::func::FuncOp function) {
  if (auto phase = function->getAttrOfType<PhaseAttr>(kPhaseAttr))
    return stringifyEnum(phase.getValue());
  auto name = function->getAttrOfType<mlir::StringAttr>(kPhaseAttr);
  return name ? name.getValue() : "";
}

/// The functions of all rank classes by phase and pipeline rank. Those of one
/// entry must agree on the order of their collectives.
using FunctionsByPhase = llvm::MapVector<std::pair<llvm::StringRef, int64_t>,
                                         llvm::SmallVector<mlir::func::FuncOp>>;

inline FunctionsByPhase functionsByPhase(mlir::ModuleOp module) {
  FunctionsByPhase phases;
  for (auto function : module.getOps<mlir::func::FuncOp>())
    if (llvm::StringRef phase = phaseNameOf(function);
        !phase.empty() && function.getBody().hasOneBlock()) {
      ClassOp rankClass = classOf(function);
      phases[{phase, rankClass ? rankClass.getPipeRank() : 0}].push_back(
          function);
    }
  return phases;
}

} // namespace partita::spmd

#endif // PARTITA_DIALECTS_SPMD_IR_PHASENAME_H
