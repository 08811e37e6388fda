//===- ProgramCost.h - What a scheduled program costs -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Gives the launches and calls of a scheduled module their seconds, by
// LaunchShape.h and CallCost.h.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_SIMULATOR_PROGRAMCOST_H
#define PARTITA_PASSES_ANALYSIS_SIMULATOR_PROGRAMCOST_H

#include "dialects/Dist/Machine/Machine.h"
#include "dialects/SPMD/IR/StepOrder.h"
#include "passes/Analysis/Simulator/Simulator.h"

namespace partita::cost {

/// Classes and their step, ready to be simulated, in the order of the module. A
/// class whose ranks are on devices of several speeds keeps those that are as
/// fast as its first; the others are further classes at the end of the list.
/// `jitter` is the standard deviation of a rank's compute time from step to
/// step, as a share of it.
std::vector<SimClass> simulationOf(mlir::ModuleOp module,
                                   const Machine &machine, double jitter = 0);

/// The runs of a step without stages that are simulated. A class's
/// `SimClass::step` begins with one action for each of theirs.
std::vector<spmd::FragmentRun> simulatedRunsOf(mlir::func::FuncOp step);

/// The calls of a step like `spmd::unroll`, without transfers. A pipeline too
/// has only `mostTrips` runs of each fragment besides the `last` ones, and the
/// final one of these stands for the rest.
std::vector<spmd::FragmentRun> firstRunsOf(mlir::func::FuncOp step,
                                           int64_t mostTrips);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_SIMULATOR_PROGRAMCOST_H
