//===- ParetoFilter.h - Amounts that no others beat -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The maxima of a set of vectors (Kung, Luccio and Preparata, "On finding the
// maxima of a set of vectors", Journal of the ACM 22, 1975), here minima of
// three amounts.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SOLVER_PARETOFILTER_H
#define PARTITA_PASSES_PLAN_SOLVER_PARETOFILTER_H

#include "passes/Plan/Solver/Problem.h"

namespace partita::search {

/// Keeps its memory from one set to the next, since there are many small ones.
class ParetoFilter {
public:
  void clear() { keys.clear(); }
  void add(const Amounts &amounts);
  /// Which of the amounts added since clear() no other ones beat or equal in
  /// all three, in the order of serial seconds; of equal ones the first.
  const std::vector<uint32_t> &keep();

private:
  struct Key {
    double serial, overlapped, memory;
    uint32_t index;
    bool operator<(const Key &other) const;
  };
  struct Step {
    double overlapped, memory;
  };
  std::vector<Key> keys;
  std::vector<Step> stairs;
  std::vector<uint32_t> kept;
};

} // namespace partita::search

#endif // PARTITA_PASSES_PLAN_SOLVER_PARETOFILTER_H
