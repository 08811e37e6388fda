//===- Passes.h - The search for a plan -------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_PASSES_H
#define PARTITA_PASSES_PLAN_SEARCH_PASSES_H

#include "mlir/Pass/Pass.h"

namespace partita {

#define GEN_PASS_DECL
#define GEN_PASS_REGISTRATION
#include "passes/Plan/Search/Passes.h.inc"

} // namespace partita

#endif // PARTITA_PASSES_PLAN_SEARCH_PASSES_H
