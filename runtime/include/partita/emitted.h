//===- emitted.h - What the source of a step defines ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_EMITTED_H
#define PARTITA_EMITTED_H

#include "partita/entries.h"

namespace partita {

/// Returns the program for each shape of the inputs. The trainer and the
/// library both reach the step through this.
std::vector<Entry> describeEntries();

} // namespace partita

#endif // PARTITA_EMITTED_H
