//===- Resumption.h - How a run continues a checkpoint ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_JOB_RESUMPTION_H
#define PARTITA_RUNTIME_TRAIN_JOB_RESUMPTION_H

#include "checkpoint/Store.h"
#include "train/job/Options.h"
#include "train/job/OwnData.h"
#include "train/job/ScheduleTable.h"

namespace partita {

/// What a run has to tell its user about the checkpoint that it resumes.
struct Resumption {
  /// The ways in which the run now differs from the checkpoint's.
  std::vector<std::string> notes;
  /// These differences make it another run than the checkpoint's. Another
  /// length, other hosts or another plan do not.
  std::vector<std::string> changes;
  /// These differences change only the rounding, as other devices may do.
  std::vector<std::string> roundings;
  /// False if the checkpoint's best evaluation is no measure for this run.
  bool keepsBest = true;
};

/// Gives `options` the recipe and the learning rate of a checkpoint, as far as
/// neither the command line nor the compiler's has replaced them.
void continueOptions(Options &options, const CheckpointIndex &before,
                     const Program &program);

/// Adds a --schedule-table to the settings of a run, if it has one.
void describeSchedule(const ScheduleTable &table, RunIdentity &identity);

/// Compares a run with the checkpoint that it resumes, and gives `now` what it
/// inherits from that: its start weights, and whatever it does not measure.
/// `own` is null without --own-data. Throws `Error` if --weights has others
/// than the run started from.
Resumption compareRuns(const Checkpoint &resumed, CheckpointIndex &now,
                       const Options &options, const ScheduleTable &table,
                       const OwnData *own);

/// Returns the error for a start that would continue another run than its own
/// without being told to, and "" otherwise. --resume DIR tells it to, and
/// --resume auto does not.
std::string refusalOf(const Checkpoint &resumed, const Resumption &resumption,
                      const Options &options, bool isFinished);

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_JOB_RESUMPTION_H
