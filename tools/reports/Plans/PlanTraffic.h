//===- PlanTraffic.h - what a plan communicates -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_PLANS_PLANTRAFFIC_H
#define PARTITA_TOOLS_REPORTS_PLANS_PLANTRAFFIC_H

#include "passes/Analysis/Simulator/Simulator.h"
#include "passes/Plan/Search/Search.h"

namespace partita::sweep {

/// The communication in a step of a plan.
struct PlanTraffic {
  /// The calls of one kind.
  struct Kind {
    cost::SimTraffic traffic = cost::SimTraffic::other;
    /// For example "all-reduce of gradients".
    std::string name;
    /// The most that a rank sends in a step; 0 if that is not known.
    double bytes = 0;
  };

  /// In the order of their bytes, the most first.
  std::vector<Kind> kinds;
  /// The share of the step in which a mean rank waits while bytes move. It is
  /// known only of a scheduled program.
  std::optional<double> exposed;
  /// True if ranks wait longer for links between nodes than for those inside.
  bool isBetweenNodes = false;

  bool has(cost::SimTraffic traffic) const {
    return llvm::any_of(
        kinds, [&](const Kind &kind) { return kind.traffic == traffic; });
  }
  /// Returns "all-reduce of gradients (1 MB), ...", or "none".
  std::string describe() const;
};

/// Returns "all-reduce of gradients" or the like.
std::string nameOfCalls(cost::SimTraffic traffic, llvm::StringRef collective);

/// Returns the ranks of a plan's program, with all stages and servers.
int64_t ranksOf(const planner::Candidate &plan);

/// Reads the communication from the simulation of a scheduled program.
PlanTraffic trafficOf(llvm::ArrayRef<cost::SimClass> classes,
                      const cost::Simulation &simulation);

/// Infers it from the estimate, for a plan that cannot be scheduled.
PlanTraffic trafficOf(const planner::Candidate &plan,
                      const cost::Machine &machine);

} // namespace partita::sweep

#endif // PARTITA_TOOLS_REPORTS_PLANS_PLANTRAFFIC_H
