//===- StepSimulator.h - from options to a simulated step -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Compiles a model for one set of options after another and simulates its step.
// Phases that a query shares with the previous one are not run again, so order
// queries to change the batch least often, then the grid, then the machine.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_STEPS_STEPSIMULATOR_H
#define PARTITA_TOOLS_REPORTS_STEPS_STEPSIMULATOR_H

#include "passes/Analysis/Simulator/MemoryCurve.h"
#include "passes/Analysis/Simulator/Simulator.h"
#include "tools/frontend/Model.h"
#include "tools/reports/Steps/DeviceUse.h"
#include "tools/reports/Steps/LayerFigures.h"
#include "tools/reports/Steps/PipelineUse.h"
#include "llvm/ADT/MapVector.h"
#include <array>

namespace partita::sweep {

using frontend::ModelOptions;

/// The step under other conditions, for comparison.
struct Variant {
  std::string name;
  double seconds = 0;
  int64_t batch = 0;
  double utilisation = 0;
  /// Why there is no such step, or "".
  std::string reason = {};
};

/// A step on a machine, or why there is none.
struct StepResult {
  /// The errors on one line and as they are printed; empty if there is a step.
  std::string reason, errors;
  /// Holds the compiler's warnings about the plan, as they are printed.
  std::string warnings;
  int64_t ranks = 0, batch = 0;
  /// "data = 4", and the summary of the search if there was one.
  std::string grid, search;
  double seconds = 0;
  /// Of the class that computes least, as a share of the step.
  double utilisation = 0;
  /// Of the first class: seconds in collectives, and those that it waits for.
  double communication = 0, exposed = 0;
  /// Bytes per second that a rank sends at most.
  double networkPeak = 0;
  /// Bytes of the largest arena, and of the host arenas of the fullest node.
  double memory = 0, hostMemory = 0;
  cost::MemoryUse memoryUse;
  /// Of the machine without the devices that the plan leaves out; 0 if unknown.
  double hourPrice = 0;
  /// The same program with each resource doubled.
  std::vector<Variant> gains;
  /// Describes gradient accumulation, if there is any.
  std::vector<std::string> accumulation;
  /// The same of gossip.
  std::string gossip;
  double jitter = 0;
  PipelineUse pipeline;

  bool fits() const { return reason.empty(); }
  double samplesPerSecond() const { return double(batch) / seconds; }
  double priceOf(double samples) const {
    return hourPrice / 3600 * samples / samplesPerSecond();
  }
  /// The gain that saves most; null unless it saves 1 % of the step.
  const Variant *bottleneck() const;
  std::string bottleneckName() const {
    return bottleneck() ? bottleneck()->name : "none alone";
  }
  Variant as(std::string name) const {
    return {std::move(name), seconds, batch, utilisation, reason};
  }
};

/// A step with all that reports show of it.
struct Step : StepResult {
  cost::Machine machine;
  std::vector<cost::SimClass> classes;
  cost::Simulation simulation;
  StepByLayers byLayers;
  DeviceUse devices;
  /// The class with the largest arena, and its use of it.
  size_t largestClass = 0;
  cost::MemoryCurve memoryCurve;
  /// Why the devices wait for most of the step, or "" (WaitingAdvice.h).
  std::string warning;

  /// Simulates a scheduled program on `machine` with `jitter`. The other two
  /// add to a step that fits.
  void simulate(mlir::ModuleOp scheduled);
  /// Fills in `gains`, which takes a simulation for each resource.
  void addGains(mlir::ModuleOp scheduled);
  /// Fills in the layers, the devices, the memory curve and the warning.
  void addDetails(mlir::ModuleOp scheduled, std::vector<PlannedLayer> layers);
};

class StepSimulator {
public:
  /// Queries share a stage if its key and those before it are equal.
  enum StageKind { trained, partitioned, scheduled, numStages };
  using Keys = std::array<std::string, numStages>;
  static Keys keysOf(const ModelOptions &options);

  /// Wall-clock time of this process.
  struct Timing {
    double seconds = 0;
    int count = 0;
  };

  StepSimulator(mlir::MLIRContext &context, std::string path)
      : path(std::move(path)), context(context) {}

  /// `options` must have a machine.
  Step simulate(const ModelOptions &options) {
    return run(options, /*withDetails=*/true);
  }
  StepResult summarize(const ModelOptions &options) {
    return run(options, /*withDetails=*/false);
  }

  /// Returns the scheduled program without simulating it, or null if there is
  /// none. It lives until the next query.
  mlir::ModuleOp schedule(const ModelOptions &options) {
    Step step;
    return compile(options, step);
  }

  /// Returns `options` with the plan that the last query has searched, if it
  /// has searched one, so that a further compilation need not search again.
  ModelOptions withSearchedPlan(ModelOptions options) const;

  /// Whether the last query failed on the model itself, whatever the machine.
  bool isHopeless() const { return stages.size() == 1; }
  const auto &getTimings() const { return timings; }

  const std::string path;

private:
  struct Stage {
    std::string key;
    /// Null if the stage failed.
    mlir::OwningOpRef<mlir::ModuleOp> module;
    std::string reason, errors;
  };

  mlir::ModuleOp compile(const ModelOptions &options, Step &step);
  Step run(const ModelOptions &options, bool withDetails);
  mlir::OwningOpRef<mlir::ModuleOp> build(StageKind kind, ModelOptions options);
  bool partition(mlir::ModuleOp module, PipelineOptions &options);
  bool advance(mlir::ModuleOp module, Phase phase,
               const PipelineOptions &options);

  mlir::MLIRContext &context;
  std::vector<Stage> stages;
  llvm::MapVector<llvm::StringRef, Timing> timings;
  /// Of the partitioned stage.
  std::vector<PlannedLayer> layers;
  std::string search;
  DeviceUse searched;
  std::optional<std::pair<plan::Plan, cost::Machine>> searchedPlan;
};

/// Returns "pipe = 2, data = 4" or the like for a planned module.
std::string describeGrid(mlir::ModuleOp module);

/// "3.210 ms per step simulated on pc = 4, pr = 2, 1.80 times as fast as ...".
std::string describePlan(const planner::FoundPlan &found);

} // namespace partita::sweep

#endif // PARTITA_TOOLS_REPORTS_STEPS_STEPSIMULATOR_H
