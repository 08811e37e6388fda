//===- PlanReader.h - Reading plan files -----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The plan file: JSON, keyed by ONNX node name. docs/reference/file-formats.md
// has the keys, the spellings and the limits.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_REQUEST_PLANREADER_H
#define PARTITA_PASSES_PLAN_REQUEST_PLANREADER_H

#include "passes/Plan/Request/SplitText.h"
#include "passes/Plan/Request/SyncText.h"
#include "llvm/ADT/STLFunctionalExtras.h"

namespace partita::plan {

/// A position in a plan file; lines and columns count from 1.
struct PlanPosition {
  unsigned line = 0;
  unsigned column = 0;
};

struct PlanLayer {
  std::string name;
  SplitItems items;
  /// Where the name stands.
  PlanPosition position;
};

struct PlanParameter {
  std::string name;
  std::optional<SyncChoice> sync;
  std::vector<std::string> axes;
  PlanPosition position;
};

/// What a plan file says, or what the search has chosen.
struct Plan : dist::PlanSettings {
  /// Without axes where the file names none.
  GridText grid;
  PlanPosition gridPosition;
  /// Why the grid may not be the one that was meant, or "".
  std::string gridWarning;
  /// The form of the graph that the plan is for; see Simplify/Rewrites.h.
  std::string rewrites;
  /// In the order of the file, as the parameters.
  std::vector<PlanLayer> layers;
  std::vector<PlanParameter> parameters;
};

/// Takes a finding: where it is (line 0: the file as a whole) and what.
using PlanReport = llvm::function_ref<void(PlanPosition, const std::string &)>;

/// Reads the plan file at `path`; nothing after all findings were reported.
std::optional<Plan> readPlanFile(llvm::StringRef path, PlanReport report);

/// Reads the bytes of a plan file.
std::optional<Plan> parsePlan(llvm::StringRef bytes, PlanReport report);

} // namespace partita::plan

#endif // PARTITA_PASSES_PLAN_REQUEST_PLANREADER_H
