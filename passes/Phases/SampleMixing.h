//===- SampleMixing.h - Whether samples affect each other -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PHASES_SAMPLEMIXING_H
#define PARTITA_PASSES_PHASES_SAMPLEMIXING_H

#include "mlir/IR/BuiltinOps.h"

namespace partita {

/// Gives a module of the train phase the settings of runtime/io/ShortBatches.h,
/// which say whether the rows that fill up a short batch change its results.
void noteSampleMixing(mlir::ModuleOp module);

} // namespace partita

#endif // PARTITA_PASSES_PHASES_SAMPLEMIXING_H
