//===- TreeBeam.h - Plans down the tree of buckets --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Beam search from the root of a bucket tree to its leaves. What is still to be
// decided is bounded by messages, at several prices at once, which is as exact
// a guess of it as there is. It gives plans, not bounds.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SOLVER_TREEBEAM_H
#define PARTITA_PASSES_PLAN_SOLVER_TREEBEAM_H

#include "passes/Plan/Solver/BucketTree.h"

namespace partita::search {

/// Up to `width` choices of the core, those with the least bounds first. The
/// passes, which are up at least, are over this tree.
std::vector<std::vector<unsigned>> beamDown(const BucketTree &tree,
                                            const std::vector<Pass> &passes,
                                            double memoryLimit, unsigned width);

} // namespace partita::search

#endif // PARTITA_PASSES_PLAN_SOLVER_TREEBEAM_H
