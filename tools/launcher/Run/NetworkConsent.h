//===- NetworkConsent.h - Whether a run may connect its hosts ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RUN_NETWORKCONSENT_H
#define PARTITA_TOOLS_LAUNCHER_RUN_NETWORKCONSENT_H

#include "tools/launcher/Run/Training.h"
#include "llvm/Support/Error.h"

namespace partita::launch {

/// Returns the error with which the run would refuse its network, or "". This
/// needs no model or run directory, and logs in only where it cannot tell
/// otherwise.
llvm::Expected<std::string> foreseeNetwork(const Training &training);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_RUN_NETWORKCONSENT_H
