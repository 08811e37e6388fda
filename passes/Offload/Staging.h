//===- Staging.h - Host operands on the device ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Offloading is register allocation with tensors for values: the host arena is
// the stack, the staging area the registers, and copies are reloads and spills.
//
//     upload:    w1 w2 w3      w4      w5
//     compute:      f1      f2      f3      f4
//     download:             x1      x2      x3
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_OFFLOAD_STAGING_H
#define PARTITA_PASSES_OFFLOAD_STAGING_H

#include "dialects/SPMD/IR/SPMDDialect.h"

namespace partita::offload {

/// True if a launch or a collective changes this operand.
bool isWritten(mlir::OpOperand &operand);

/// Stages the host operands of the actions of `body` in the device's bytes
/// [begin, end), which must hold those of any one action, and inserts the
/// copies. Their order is right if all streams ran as one.
void stageOperands(mlir::Block &body, int64_t begin, int64_t end);

/// Inserts the events that keep this order between the streams of a function.
void orderCopies(mlir::func::FuncOp function);

} // namespace partita::offload

#endif // PARTITA_PASSES_OFFLOAD_STAGING_H
