//===- PlanFlags.h - The options of a plan ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_REQUEST_PLANFLAGS_H
#define PARTITA_PASSES_PLAN_REQUEST_PLANFLAGS_H

#include "passes/Plan/Request/PlanRequest.h"
#include "runtime/text/CommandLine.h"

namespace partita::plan {

/// Declares the options that fix parts of a plan, pipeline stages included.
void bindPlanOptions(CommandLine &line, PlanRequest &options);

} // namespace partita::plan

#endif // PARTITA_PASSES_PLAN_REQUEST_PLANFLAGS_H
