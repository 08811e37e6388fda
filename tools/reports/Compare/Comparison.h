//===- Comparison.h - Predicted beside measured -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Sets a simulated step beside the steps of a trace, launch by launch and call
// by call, and adds up by layer. All seconds are of one step and the mean of
// all ranks; those of the trace are medians over its steps.
//
//   accuracy  1 - |predicted - measured| / measured, not below 0
//   residual  predicted - measured
//
// Of a call both count from when the last of its ranks has begun it; the time
// before, in which ranks wait for later ones, is given apart.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_COMPARE_COMPARISON_H
#define PARTITA_TOOLS_REPORTS_COMPARE_COMPARISON_H

#include "mlir/IR/BuiltinOps.h"
#include "passes/Analysis/Simulator/Simulator.h"
#include "tools/reports/Compare/Trace.h"
#include "tools/reports/Writers/Report.h"

namespace llvm {
class raw_ostream;
} // namespace llvm

namespace partita::compare {

struct Pair {
  double predicted = 0, measured = 0;

  double residual() const { return predicted - measured; }
  /// 1 where nothing was measured and nothing predicted.
  double accuracy() const;
  Pair &operator+=(const Pair &other);
};

/// What ranks do for a layer in one section of the step, or a call.
struct Row {
  /// Of a call its label, or "".
  std::string call;
  std::string layer, section;
  /// Whether it is done beside the compute stream.
  bool isOnComm = false;
  /// Launches or calls of a step, mean of the ranks.
  double count = 0;
  Pair seconds;
  /// Of a call: the wait for later ranks.
  Pair wait;
  /// Where most of the predicted seconds come from.
  cost::Basis basis = cost::Basis::preset;
};

/// What rests on constants that are as sure.
struct Blame {
  cost::Basis basis = cost::Basis::preset;
  int64_t rows = 0;
  Pair seconds;
  /// Sum over rows of |residual|.
  double off = 0;
};

struct Comparison {
  /// Of a step, from one to the next.
  Pair step;
  /// Of the measured steps.
  int64_t steps = 0;
  double fastest = 0, slowest = 0;
  /// The number of the step whose time is closest to `step.measured`.
  int64_t typicalStep = 0;
  /// Steps differ by design, so measured times are means and not medians.
  bool isPeriodic = false;
  /// In the order of the simulated step. Without layers on GPUs, whose kernels
  /// are not timed.
  std::vector<Row> layers, calls;
  bool hasLayers = true;
  /// Launches of the compute stream; launches and calls of the comm stream;
  /// waits of the compute stream; what is left of the step: data, the loss,
  /// signals, and what nobody knows.
  Pair computing, updating, communicating, waiting, other;
  std::vector<Blame> blames;
  /// Of each rank's arena: by the schedule, by the program's tables, as it was.
  std::vector<int64_t> scheduledBytes, plannedBytes, arenaBytes;
  /// Not empty where the arenas are not what was planned.
  std::string memoryFault;
  /// What to do about it, or "".
  std::string advice;
};

/// Compares. `module` is the scheduled program and `classes` its simulation's.
/// It fails if the trace is not one of this program.
llvm::Expected<Comparison> compare(mlir::ModuleOp module,
                                   const std::vector<cost::SimClass> &classes,
                                   const cost::Simulation &simulation,
                                   const Trace &trace);

/// Returns the program, its ranks and its batch.
std::string describeRun(const Trace &trace);
/// Returns the times of layers and collectives, and their sums.
report::Table tableOf(const Comparison &comparison);

/// For people; for tables; for programs.
void printText(const Comparison &comparison, const Trace &trace,
               llvm::raw_ostream &os);
void printCsv(const Comparison &comparison, llvm::raw_ostream &os);
void printJson(const Comparison &comparison, const Trace &trace,
               llvm::raw_ostream &os);

/// Both in one Chrome trace: for each rank a process with what was measured and
/// one with what was simulated, with the same lanes and names; the simulated
/// step is repeated at the begin of each measured one.
void printCombinedTrace(mlir::ModuleOp module,
                        const std::vector<cost::SimClass> &classes,
                        const cost::Simulation &simulation, const Trace &trace,
                        llvm::raw_ostream &os);

} // namespace partita::compare

#endif // PARTITA_TOOLS_REPORTS_COMPARE_COMPARISON_H
