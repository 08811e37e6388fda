//===- Oracles.h - What solutions are checked against -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_UNIT_SEARCH_ORACLES_H
#define PARTITA_TEST_UNIT_SEARCH_ORACLES_H

#include "passes/Plan/Solver/Solvers.h"

namespace partita::search {

/// Tries every choice: the reference for small problems. Of plans with equal
/// seconds the first in lexicographic order is taken. Refuses more than `most`
/// choices.
Solution solveExhaustively(const Problem &problem, uint64_t most = 1u << 22);

/// "" or what is wrong with a solution: a choice that is none, amounts that are
/// not those of the choice, more memory than allowed, a bound that the solution
/// or another option of one of its variables beats, a status that says more
/// than the numbers do.
std::string verify(const Problem &problem, const Solution &solution);

} // namespace partita::search

#endif // PARTITA_TEST_UNIT_SEARCH_ORACLES_H
