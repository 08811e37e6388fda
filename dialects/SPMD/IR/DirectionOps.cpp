//===- DirectionOps.cpp - Verifiers of the ends of a direction ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/SPMD/IR/SPMDDialect.h"

using namespace mlir;

namespace partita::spmd {

static LogicalResult verifyInDirections(Operation *op) {
  auto function = op->getParentOfType<func::FuncOp>();
  if (function && phaseOf(function) == Phase::directions)
    return success();
  return op->emitOpError("must stand in a function of phase 'directions'");
}

LogicalResult LoadShardOp::verify() { return verifyInDirections(*this); }

LogicalResult StoreDirectionOp::verify() { return verifyInDirections(*this); }

LogicalResult StepScalarOp::verify() {
  if (!llvm::is_contained({kFactor, kCount, kMomentum}, getKind()))
    return emitOpError() << "has the unknown kind " << getKindAttr();
  return verifyInDirections(*this);
}

} // namespace partita::spmd
