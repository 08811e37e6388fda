//===- SelfCheck.h - Libraries, devices, links and kernels ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_SELFCHECK_H
#define PARTITA_RUNTIME_TRAIN_SELFCHECK_H

#include "partita/backend.h"

namespace partita {

struct TargetChecks {
  /// The libraries that the program was built with, and their versions.
  std::function<std::string()> libraries;
  /// Compares kernels with references and says what was compared. Throws
  /// `Error` for the first that is wrong.
  std::function<std::string(Stream &)> kernels;
};

struct RankContext;

/// Checks the machine in place of a run. Throws `AgreedError` for a defect.
void runSelfCheck(RankContext &run, const TargetChecks &target);

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_SELFCHECK_H
