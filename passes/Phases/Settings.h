//===- Settings.h - Options that change the training ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PHASES_SETTINGS_H
#define PARTITA_PASSES_PHASES_SETTINGS_H

#include "passes/Phases/Pipelines.h"

namespace partita {

/// Returns "--flag=value" for the loss and for each other option of the train
/// phase that changes the mathematics and does not have its default.
/// Checkpoints record these, so a new option of that kind belongs here.
std::vector<std::string> trainingSettings(const PipelineOptions &options);

} // namespace partita

#endif // PARTITA_PASSES_PHASES_SETTINGS_H
