//===- DataTrial.h - Runs the trial of a program alone ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RUN_DATATRIAL_H
#define PARTITA_TOOLS_LAUNCHER_RUN_DATATRIAL_H

#include "tools/launcher/Run/Flags.h"

namespace partita::launch {

/// The result of --try-first, which evaluates a pretrained model on a few
/// training samples to see whether the data and the loss suit it.
struct DataTrial {
  /// This says how the model has done, or why it was not tried.
  std::string summary;
  /// The warnings that the program has printed, or its error if `hasFailed`.
  std::string messages = {};
  bool hasFailed = false;
};

/// Runs the executable `program` with --try-first=all on the training data of
/// `flags`, without a training step. It writes the file PROGRAM.status. No
/// exception leaves this function.
DataTrial runDataTrial(const std::string &program, Flags flags);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_RUN_DATATRIAL_H
