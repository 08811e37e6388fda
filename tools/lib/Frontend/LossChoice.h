//===- LossChoice.h - The loss that fits a model ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_FRONTEND_LOSSCHOICE_H
#define PARTITA_TOOLS_LIB_FRONTEND_LOSSCHOICE_H

#include "tools/lib/Frontend/Model.h"

namespace partita::frontend {

/// Tells the importer which tensors and files the loss needs.
void requestTensorsOfLoss(ModelOptions &options);

/// Settles what the user has left open of the loss, and says so in the report.
void chooseDefaultLoss(Model &model, ModelOptions &options);

} // namespace partita::frontend

#endif // PARTITA_TOOLS_LIB_FRONTEND_LOSSCHOICE_H
