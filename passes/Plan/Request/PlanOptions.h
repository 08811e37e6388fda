//===- PlanOptions.h - What a user decides about a plan ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_REQUEST_PLANOPTIONS_H
#define PARTITA_PASSES_PLAN_REQUEST_PLANOPTIONS_H

#include "mlir/Pass/PassManager.h"
#include "passes/Plan/Request/PlanReader.h"

namespace partita::plan {

/// How the ranks are divided among pipeline ranks.
struct Arrangement {
  /// That of one pipeline rank. It has no axes if nobody has named any.
  GridText grid;
  /// The ranks of that grid, and of all pipeline ranks together; 0 if nothing
  /// says how many there are.
  int64_t gridRanks = 0, ranks = 0;
  /// Has been arranged if it has stages.
  dist::PipelineChoice pipeline;
};

/// What the flags say. They win over the plan that they name.
struct PlanOptions : dist::PlanSettings {
  /// The number of ranks in all pipeline ranks; 0: as grid and stages say, and
  /// one without either.
  int64_t ranks = 0;
  /// The grid of one pipeline rank: axes or a shorthand (SplitText.h). This
  /// stays text because its meaning depends on `ranks`, which a launcher or a
  /// sweep may set later.
  std::string grid;
  /// Later rules win over earlier ones.
  std::vector<SplitRule> splits;
  std::vector<SyncRule> syncs;
  /// The path of a plan file, and text that stands for its content.
  std::string planFile, planText;
  /// A complete plan, which replaces the file.
  std::shared_ptr<const Plan> decisions;

  /// These take the text of one --split or --sync.
  llvm::Error addSplit(llvm::StringRef text);
  llvm::Error addSync(llvm::StringRef text);

  /// Takes the plan and its grid. The other flags stay, and win over the plan.
  void usePlan(Plan plan) {
    decisions = std::make_shared<const Plan>(std::move(plan));
    ranks = 0;
    grid.clear();
    if (!decisions->pipeline.placement.empty())
      pipeline.style.reset();
  }

  /// Returns the plan in memory or in the file, if there is a sound one.
  std::optional<Plan> givenPlan(PlanReport report = [](auto, const auto &) {
  }) const;
  /// Returns that plan, or an empty one, with the settings of the flags.
  Plan merged() const;
  /// Does the same, but fails after diagnostics if the file has faults.
  mlir::FailureOr<Plan> merged(mlir::MLIRContext *context) const;
  /// Returns the grid of the flags, else that of `plan`, which may have no
  /// axes.
  llvm::Expected<GridText> gridOver(const Plan &plan) const;
  /// Returns that grid, and the stages of `plan` placed on the ranks. `plan` is
  /// the result of `merged`.
  llvm::Expected<Arrangement> arrange(const Plan &plan) const;
  /// Returns the number of all ranks if --ranks, a grid or the widths of a
  /// pipeline fix it, else 0.
  int64_t fixedRanks() const;
  mlir::Location locate(mlir::MLIRContext *context, PlanPosition at) const {
    return mlir::FileLineColLoc::get(context, planFile, at.line, at.column);
  }

  /// True if the user has said how some layer or parameter is treated.
  bool hasRules() const;
  /// True if the flags make sense for several ranks only.
  bool sharesWork() const;

  /// Adapts the flags to a job that is left with `slots` ranks in all. Returns
  /// those that held for the old number only, and have been dropped.
  std::vector<std::string> shrinkTo(int64_t slots);
};

/// Appends the passes that give every operation its split and its stage, and
/// every parameter its sync method.
void addPlanPasses(mlir::OpPassManager &manager, const PlanOptions &options);

} // namespace partita::plan

#endif // PARTITA_PASSES_PLAN_REQUEST_PLANOPTIONS_H
