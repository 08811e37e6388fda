//===- Passes.h - The stages of a pipeline ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_STAGES_PASSES_H
#define PARTITA_PASSES_STAGES_PASSES_H

#include "mlir/IR/BuiltinOps.h"
#include "mlir/Pass/Pass.h"
#include <memory>
#include <string>
#include <vector>

namespace partita {

#define GEN_PASS_DECL
#include "passes/Stages/Passes.h.inc"

#define GEN_PASS_REGISTRATION
#include "passes/Stages/Passes.h.inc"

/// Returns a line about the pipeline of a module after the plan phase, and one
/// about each stage; none if it has no stages.
std::vector<std::string> describeStages(mlir::ModuleOp module);

} // namespace partita

#endif // PARTITA_PASSES_STAGES_PASSES_H
