//===- PlanWriter.h - Writes plan files -------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_REQUEST_PLANWRITER_H
#define PARTITA_PASSES_PLAN_REQUEST_PLANWRITER_H

#include "mlir/IR/BuiltinOps.h"
#include "passes/Plan/Request/PlanReader.h"

namespace partita::plan {

/// Returns every setting under its key in plan files, with its value as people
/// read it. A value that has not been decided and has no default is "".
llvm::SmallVector<std::pair<llvm::StringRef, std::string>>
describeSettings(const dist::PlanSettings &settings);

/// The text that parsePlan reads back.
std::string planAsJson(const Plan &plan);

/// Returns the plan of a module after the plan phase, in program order.
Plan planOf(mlir::ModuleOp module);

/// Writes that plan with what helps people: the operation of each layer and the
/// axes of each parameter. A module does not record an exact bucket size.
std::string planAsJson(mlir::ModuleOp module, int64_t exactBucketBytes = 0);

} // namespace partita::plan

#endif // PARTITA_PASSES_PLAN_REQUEST_PLANWRITER_H
