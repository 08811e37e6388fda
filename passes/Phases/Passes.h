//===- Passes.h - What happens between phases -------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PHASES_PASSES_H
#define PARTITA_PASSES_PHASES_PASSES_H

#include "mlir/Pass/Pass.h"

namespace partita {

#define GEN_PASS_DECL
#define GEN_PASS_REGISTRATION
#include "passes/Phases/Passes.h.inc"

} // namespace partita

#endif // PARTITA_PASSES_PHASES_PASSES_H
