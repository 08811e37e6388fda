//===- Copies.h - Rematerialized values in stages ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_APPLY_COPIES_H
#define PARTITA_PASSES_PLAN_APPLY_COPIES_H

#include "passes/Plan/Apply/StepLayers.h"

namespace partita::stages {

/// Gives each stage its own copies of forward operations, once all other
/// operations have their stage. A copy of an operation of an earlier stage is
/// replaced by the original, whose result crosses the cut in any case.
void localizeCopies(const StepLayers &layers);

} // namespace partita::stages

#endif // PARTITA_PASSES_PLAN_APPLY_COPIES_H
