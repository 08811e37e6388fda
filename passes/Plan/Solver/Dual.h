//===- Dual.h - The prices that give the best bound -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A plan takes at least a * serial + (1 - a) * overlapped seconds, for any `a`
// from 0 to 1, and one that fits takes at least that and p * (memory - limit),
// for any price p per byte (Lagrangian relaxation: Geoffrion, "Lagrangean
// relaxation for integer programming", Mathematical Programming Study 2, 1974).
// With a price for everything, elimination finds the cheapest choice in one
// pass; this finds the prices whose cheapest choice costs most.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SOLVER_DUAL_H
#define PARTITA_PASSES_PLAN_SOLVER_DUAL_H

#include "passes/Plan/Solver/BucketTree.h"

namespace partita::search {

struct DualBound {
  /// serial + overlapped = 1; memory in seconds per byte.
  Weights weights;
  /// No plan of the core that fits has fewer seconds.
  double seconds = 0;
  /// The cheapest choices that were met on the way, without duplicates.
  std::vector<std::vector<unsigned>> choices;
  /// The passes with the best bounds, the best one first. Their prices lie
  /// around the best ones.
  std::vector<Pass> passes;
};

struct DualOptions {
  /// Seconds of a plan that is known, which say what is close enough.
  double plan = 0;
  /// Passes to try, and to keep.
  unsigned passes = 40, kept = 1;
};

/// Cutting planes (Kelley, "The cutting-plane method for solving convex
/// programs", Journal of SIAM 8, 1960): every choice met is a plane above the
/// bound as a function of the prices; the next prices are where the lowest of
/// them is highest.
DualBound bestBound(const BucketTree &tree, double memoryLimit,
                    const DualOptions &options);

} // namespace partita::search

#endif // PARTITA_PASSES_PLAN_SOLVER_DUAL_H
