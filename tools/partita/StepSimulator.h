//===- StepSimulator.h - Steps of one model on many machines ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Takes a model through the phases for one question after the other (a batch, a
// grid, a machine) and plays its step. What the next question has in common
// with the last one is not done again: the model is read once for each batch,
// planned and partitioned once for each batch and grid, and scheduled again
// only for other links or devices. Ask questions in an order that changes the
// batch least often, then the grid.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_STEPSIMULATOR_H
#define PARTITA_TOOLS_PARTITA_STEPSIMULATOR_H

#include "Frontend.h"
#include "passes/Analysis/Cost/MemoryCurve.h"
#include "passes/Analysis/Cost/Simulator.h"
#include "passes/Analysis/Cost/WhatIf.h"

namespace partita::driver {

/// Chooses how a module that has been through the phase train is planned, by
/// changing the options of the phase plan. `options` has the machine. Returns
/// false after it has told `errors` why there is no plan. `how` may say how the
/// plan was found.
using Planner =
    std::function<bool(ModelOptions &options, mlir::ModuleOp trained,
                       std::string &how, llvm::raw_ostream &errors)>;

/// A layer as it was planned.
struct PlannedLayer {
  std::string name, op, split, sync;
  /// Bytes of its parameters in the whole model.
  double parameterBytes = 0;
};

/// What more of a resource would change.
struct Gain {
  cost::Resource resource;
  double stepSeconds = 0;
};

/// A step on a machine, or why there is none.
struct StepResult {
  /// Empty, or why there is no step: the text of the errors on one line.
  std::string reason;
  /// The errors as they are printed.
  std::string errors;
  int64_t ranks = 0, batch = 0;
  /// "data = 4"
  std::string grid;
  std::string how;
  double stepSeconds = 0;
  /// Of the class that computes least, as a share of the step.
  double utilisation = 0;
  /// Of the first class: seconds of its calls, and those it waits for.
  double communication = 0, exposed = 0;
  /// Bytes per second that a rank sends at most.
  double networkPeak = 0;
  /// Bytes of the largest arena.
  double memory = 0;
  /// Twice as much of every resource, the same program.
  std::vector<Gain> gains;

  double samplesPerSecond() const { return double(batch) / stepSeconds; }
  /// The resource whose doubling saves most, and at least 1 % of the step.
  std::optional<cost::Resource> bottleneck() const;
};

/// What reports show of one step.
struct StepDetails {
  std::vector<cost::SimClass> classes;
  cost::Simulation simulation;
  std::vector<PlannedLayer> layers;
  /// Of every class.
  std::vector<cost::MemoryCurve> memory;
};

/// Seconds that the parts of simulating took so far, measured.
struct SpentSeconds {
  double import = 0, train = 0, search = 0, plan = 0, spmd = 0, schedule = 0,
         simulate = 0;
  int imports = 0, searches = 0, plans = 0, schedules = 0, steps = 0;
};

class StepSimulator {
public:
  /// `path` as readModel takes it.
  StepSimulator(mlir::MLIRContext &context, std::string path);
  ~StepSimulator();

  /// Lets a planner plan the questions for which `isUsed` holds.
  void setPlanner(Planner chosen,
                  std::function<bool(const ModelOptions &)> isUsed) {
    planner = std::move(chosen);
    isPlanned = std::move(isUsed);
  }

  /// Answers a question. Options have been through finishModelOptions and have
  /// a machine. `details` may be null.
  StepResult step(const ModelOptions &options, StepDetails *details = nullptr);

  /// Whether the model itself cannot be read or trained, so that no question
  /// has an answer; the reason of the last result says why.
  bool isHopeless() const { return hopeless; }
  const SpentSeconds &spent() const { return seconds; }

  /// Texts that are the same where two questions share a phase.
  static std::string modelKey(const ModelOptions &options);
  std::string planKey(const ModelOptions &options) const;
  static std::string scheduleKey(const ModelOptions &options);

private:
  struct Stage;

  bool train(const ModelOptions &options, llvm::raw_ostream &errors);
  bool partition(const ModelOptions &options, llvm::raw_ostream &errors);
  bool schedule(const ModelOptions &options, llvm::raw_ostream &errors);
  bool run(const ModelOptions &options, mlir::ModuleOp module, Phase phase,
           double &spent, llvm::raw_ostream &errors);

  mlir::MLIRContext &context;
  std::string path;
  Planner planner;
  std::function<bool(const ModelOptions &)> isPlanned;
  bool hopeless = false;
  SpentSeconds seconds;
  std::unique_ptr<Stage> trained, partitioned, scheduled;
};

/// The ranks that a question asks for: those of the options, else those of the
/// grid, else one on each device of the machine; 0 where a plan decides.
int64_t ranksAsked(const ModelOptions &options);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_STEPSIMULATOR_H
