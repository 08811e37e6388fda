//===- PhaseFlags.h - The options of the phases -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each function declares a group of options. The driver takes all groups, and a
// pipeline of partita-opt those that its phase reads.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PHASES_PHASEFLAGS_H
#define PARTITA_PASSES_PHASES_PHASEFLAGS_H

#include "passes/Phases/Pipelines.h"
#include "runtime/text/CommandLine.h"

namespace partita {

/// Declares the loss, the optimizer, precisions and fine-tuning.
void bindTrainOptions(CommandLine &line, PipelineOptions &options);
/// Declares --function and its options, after the options above.
void bindFunctionOptions(CommandLine &line, PipelineOptions &options);
/// Returns a message about a flag that does not suit --function, or that needs
/// it. Returns "" if there is none.
std::string checkFunctionOptions(const PipelineOptions &options);
/// Declares --machine.
void bindMachineOption(CommandLine &line, PipelineOptions &options);
/// Declares --target.
void bindTargetOption(CommandLine &line, PipelineOptions &options);
void bindSearchOptions(CommandLine &line, PipelineOptions &options);
/// Declares how communication is bucketed, ordered and overlapped.
void bindScheduleOptions(CommandLine &line, PipelineOptions &options);
/// Declares the --mlir- options, which partita-opt has from MLIR itself.
void bindInspectionOptions(CommandLine &line, Inspection &inspection);

/// Declares all options of one phase's pipeline in partita-opt.
void bindPhaseOptions(CommandLine &line, Phase phase, PipelineOptions &options);

} // namespace partita

#endif // PARTITA_PASSES_PHASES_PHASEFLAGS_H
