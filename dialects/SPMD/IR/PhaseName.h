//===- PhaseName.h - Which functions belong together ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_SPMD_IR_PHASENAME_H
#define PARTITA_DIALECTS_SPMD_IR_PHASENAME_H

#include "dialects/SPMD/IR/SPMDDialect.h"

namespace partita::spmd {

/// What the functions of all classes that run together have in common: their
/// phase, or the name of another function before it was partitioned.
inline llvm::StringRef phaseNameOf(mlir::func::FuncOp function) {
  if (auto phase = function->getAttrOfType<PhaseAttr>(kPhaseAttr))
    return stringifyEnum(phase.getValue());
  auto name = function->getAttrOfType<mlir::StringAttr>(kPhaseAttr);
  return name ? name.getValue() : "";
}

} // namespace partita::spmd

#endif // PARTITA_DIALECTS_SPMD_IR_PHASENAME_H
