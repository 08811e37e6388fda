//===- SampleCount.h - Counts samples before compiling ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RUN_SAMPLECOUNT_H
#define PARTITA_TOOLS_LAUNCHER_RUN_SAMPLECOUNT_H

#include "mlir/IR/BuiltinOps.h"
#include "tools/launcher/Run/Flags.h"

namespace partita::launch {

/// Returns the size of the short batch that a new run of an imported model will
/// probably meet. It is 0 if there is none, or if only the program can tell.
int64_t foreseeShortBatch(mlir::ModuleOp imported, const Flags &programFlags);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_RUN_SAMPLECOUNT_H
