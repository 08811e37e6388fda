//===- TableCheck.h - Whether a program's tables agree ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_BASE_TABLECHECK_H
#define PARTITA_RUNTIME_BASE_TABLECHECK_H

#include "partita/program.h"

namespace partita {

/// Throws `Error` when the tables of a program contradict each other.
void checkTables(const Program &program, bool hasStep = true);

} // namespace partita

#endif // PARTITA_RUNTIME_BASE_TABLECHECK_H
