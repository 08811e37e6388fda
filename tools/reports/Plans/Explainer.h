//===- Explainer.h - a layer's split against its rivals ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Compiles and simulates the plan that the options lead to, and then *rivals*:
// the same plan with another split or sync method for one layer. The search's
// estimate picks the splits that are worth lowering.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_PLANS_EXPLAINER_H
#define PARTITA_TOOLS_REPORTS_PLANS_EXPLAINER_H

#include "passes/Phases/Pipelines.h"
#include "tools/reports/Plans/SplitEstimates.h"
#include "tools/reports/Steps/LayerCost.h"
#include "tools/reports/Steps/PlannedLayers.h"

namespace partita::sweep {

/// The step with one split and sync method of a layer.
struct SplitOutcome {
  enum class Kind { simulated, tooLarge, refused, estimated };

  Kind kind = Kind::estimated;
  std::string split, sync;
  /// The step, and the bytes of the fullest rank. Each is 0 if it is not known.
  double seconds = 0, memory = 0;
  /// How many seconds longer than the plan's the step was estimated to be.
  double estimatedLonger = 0;
  /// Only a simulated split has this.
  LayerCost cost;
  /// This says what is too large, or why the compiler refuses the split.
  std::string reason;
};

struct LayerExplanation {
  std::string layer;
  /// For example "nn.matmul along m = 8 (batch), ...".
  std::string operation;
  /// The flag or file that fixes its split, or "".
  std::string givenBy;
  /// The layers to which the search gives one split, with this one.
  int64_t tiedLayers = 1;
  /// The rank whose costs are shown, and the name of its device.
  int64_t rank = 0;
  std::string device;
  /// The plan's split, then the rivals in the order of `Kind` and of speed.
  std::vector<SplitOutcome> splits;
  /// The plan's split with other sync methods, in the same order.
  std::vector<SplitOutcome> syncs;
  /// True if there are such methods, but the budget was spent.
  bool lacksSyncs = false;
};

class Explainer {
public:
  /// `trained` has been through the train phase, and `graph` is its step with a
  /// decision for each layer. Both must outlive this object.
  Explainer(mlir::ModuleOp trained, planner::StepGraph &graph,
            PipelineOptions options)
      : trained(trained), graph(graph), options(std::move(options)) {}

  /// Resolves, compiles and simulates the plan. Fails after diagnostics.
  mlir::LogicalResult prepare();

  /// `layer` must be that of an anchor. All calls share one budget of
  /// lowerings, and once it is spent, rivals are only estimated.
  LayerExplanation explain(const std::string &layer);

  const PipelineOptions &getOptions() const { return options; }
  const planner::Resolution &getResolution() const { return resolved; }
  const SimulatedProgram &getProgram() const { return program; }
  /// Returns the flags that make the compiler repeat its choices, so that a
  /// further --split or --sync changes one layer only. Each ends with a space.
  const std::string &getKeepingFlags() const { return keepingFlags; }
  /// True if these name `kPlanFile`, as partita plan writes it.
  bool needsPlanFile() const {
    return llvm::StringRef(keepingFlags).contains(kPlanFile);
  }
  static constexpr char kPlanFile[] = "plan.json";

private:
  bool keepByFlags();
  PipelineOptions optionsWith(const plan::SplitRule &rule) const;
  PipelineOptions optionsWith(const plan::SyncRule &rule) const;
  mlir::LogicalResult simulate(SimulatedProgram &made) const;
  /// Returns whether the plan phase accepts the options.
  bool tryRival(PipelineOptions changed, const LayerExplanation &layer,
                SplitOutcome &outcome);
  void addRivalSyncs(LayerExplanation &layer);
  std::string sourceOfSplit(const std::string &layer) const;

  mlir::ModuleOp trained;
  planner::StepGraph &graph;
  PipelineOptions options;
  planner::Resolution resolved;
  /// The plan as the passes have completed it.
  plan::Plan applied;
  /// The plan as the options and `keepingFlags` give it.
  plan::Plan kept;
  std::string keepingFlags;
  cost::Machine machine;
  SimulatedProgram program;
  std::vector<PlannedLayer> layers;
  std::optional<SplitEstimates> estimates;
  /// Rival splits and rival sync methods have a budget each.
  int64_t loweringsLeft = 0, syncLoweringsLeft = 0;
};

} // namespace partita::sweep

#endif // PARTITA_TOOLS_REPORTS_PLANS_EXPLAINER_H
