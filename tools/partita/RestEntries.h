//===- RestEntries.h - Entries for a short last batch -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Only a program can count the samples, which may lie on other hosts or come
// from Python. If it cannot run their short last batch, it asks for an entry of
// that size before its first step, and partita train compiles it again. To
// spare that second compilation, the entry is added at once where it can be
// foreseen.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_RESTENTRIES_H
#define PARTITA_TOOLS_PARTITA_RESTENTRIES_H

#include "Compile.h"
#include "tools/launcher/Run/Training.h"

namespace partita::driver {

/// Lets `training` add such entries to `shapes`. Call it before these are read.
void addRestEntries(launch::Training &training, Compilation &compiler,
                    FurtherShapes &shapes, mlir::ModuleOp leader);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_RESTENTRIES_H
