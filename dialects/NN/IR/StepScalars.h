//===- StepScalars.h - Outputs that each step logs --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A model that computes its own loss may return further scalars, such as an
// accuracy. The step assigns each to a variable that the trainer logs. Training
// does not depend on these scalars, so one is dropped if the user's options
// divide the batch in a way that keeps it from being computed.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_STEPSCALARS_H
#define PARTITA_DIALECTS_NN_IR_STEPSCALARS_H

#include "dialects/NN/IR/NNOps.h"

namespace partita::nn {

/// True if `op` writes a scalar output of the model for the log of each step.
bool logsScalar(mlir::Operation *op);

/// Erases `variable` and its assignments, and remarks that the scalar is not
/// logged because "it works across the samples of the batch, ". The remark
/// continues with `divisionClause`, which says what divides the batch, such as
/// "which micro-batches divide".
void dropScalar(mlir::ModuleOp module, llvm::StringRef variable,
                const llvm::Twine &divisionClause);

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_STEPSCALARS_H
