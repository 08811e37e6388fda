//===- StepScalars.cpp - Outputs that each step logs ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/StepScalars.h"
#include "runtime/io/TrainingNotes.h"

using namespace mlir;

bool partita::nn::logsScalar(Operation *op) {
  auto assign = dyn_cast<AssignOp>(op);
  return assign && assign.getVariable().starts_with(kStepScalarPrefix);
}

void partita::nn::dropScalar(ModuleOp module, StringRef variable,
                             const Twine &divisionClause) {
  InFlightDiagnostic remark =
      emitRemark(module.getLoc())
      << "output '" << variable.drop_front(strlen(kStepScalarPrefix))
      << "' is not logged for training steps: it works across the samples of "
         "the batch, "
      << divisionClause;
  remark.attachNote() << "to keep it, return a sum or a mean over the samples";
  module.walk([&](AssignOp assign) {
    if (assign.getVariable() == variable)
      assign.erase();
  });
  module.lookupSymbol(variable)->erase();
}
