//===- PlanReader.h - Reading plan files -----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The plan file: JSON, keyed by layer name. docs/reference/file-formats.md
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
  /// The operation that the layer was when Partita wrote the entry, or "".
  std::string op = {};
};

struct PlanParameter {
  std::string name;
  std::optional<SyncChoice> sync;
  std::vector<std::string> axes;
  PlanPosition position;
};

/// The decisions about how ranks share a step. A plan file may leave some of
/// them open, and `planner::resolvePlan` returns a plan that leaves none.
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
  /// True if buckets have exactly `bucketBytes`, as with --bucket-size.
  /// Otherwise the scheduler may give the last gradients a bucket of their own.
  bool hasExactBuckets = false;

  // Plan files do not store the remaining fields, but their effect.

  /// True if it is a result of `planner::resolvePlan`.
  bool isComplete = false;
  /// The rules win over `layers` and `parameters`, and later over earlier ones.
  std::vector<SplitRule> splitRules;
  std::vector<SyncRule> syncRules;
  /// The settings that flags have asked for, which get a warning or an error
  /// if they have no effect.
  dist::PlanSettings flags;
  /// The number of data-parallel ranks if `grid` has no axes.
  int64_t gridRanks = 1;
  /// The plan file and the flag that gave the grid, for messages.
  std::string file, gridFlag;

  mlir::Location locate(mlir::MLIRContext *context, PlanPosition at) const {
    return mlir::FileLineColLoc::get(context, file, at.line, at.column);
  }
};

/// Takes a finding: where it is (line 0: the file as a whole) and what.
using PlanReport = llvm::function_ref<void(PlanPosition, const std::string &)>;

/// Reads the plan file at `path`; nothing after all findings were reported.
std::optional<Plan> readPlanFile(llvm::StringRef path, PlanReport report);

/// Reads the bytes of a plan file.
std::optional<Plan> parsePlan(llvm::StringRef bytes, PlanReport report);

} // namespace partita::plan

#endif // PARTITA_PASSES_PLAN_REQUEST_PLANREADER_H
