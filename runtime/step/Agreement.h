//===- Agreement.h - One message for all ranks ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_STEP_AGREEMENT_H
#define PARTITA_RUNTIME_STEP_AGREEMENT_H

#include "partita/backend.h"

namespace partita {

/// Returns the text of the lowest rank that has one, on all ranks.
std::string agreeOnText(World &world, std::string text);

} // namespace partita

#endif // PARTITA_RUNTIME_STEP_AGREEMENT_H
