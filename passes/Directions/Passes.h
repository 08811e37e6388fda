//===- Passes.h - The matrix work of optimizers -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_DIRECTIONS_PASSES_H
#define PARTITA_PASSES_DIRECTIONS_PASSES_H

#include "mlir/Pass/Pass.h"
#include <memory>

namespace partita {

#define GEN_PASS_DECL
#include "passes/Directions/Passes.h.inc"

#define GEN_PASS_REGISTRATION
#include "passes/Directions/Passes.h.inc"

} // namespace partita

#endif // PARTITA_PASSES_DIRECTIONS_PASSES_H
