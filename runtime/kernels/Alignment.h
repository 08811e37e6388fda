//===- Alignment.h - CTC and matching for one sample ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Both targets run this code. A team of threads works on a sample: one thread
// on a CPU, a block or a warp on a GPU. It has a `size()`, this thread's
// `index()`, a barrier `sync()` and, for matching, the `least()` of its
// threads' values.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_KERNELS_ALIGNMENT_H
#define PARTITA_RUNTIME_KERNELS_ALIGNMENT_H

#include "Sizes.h"

#include <cfloat>
#include <cmath>

#ifdef __CUDACC__
#include <cuda_runtime.h>
#define PARTITA_IN_TEAM __device__
#else
#define PARTITA_IN_TEAM
#endif

namespace partita::kernels {

/// Each sample has a matrix. Those of CTC are frames by states.
struct AlignmentSizes {
  std::int64_t samples, rows, columns;

  AlignmentSizes checked(const char *kernel) const {
    checkShape(kernel, {samples, rows, columns});
    return *this;
  }
  AlignmentSizes checkedForMatching() const {
    if (rows > columns)
      throw Error("linear_assignment: found " + std::to_string(rows) +
                  " rows, expected at most " + std::to_string(columns));
    return checked("linear_assignment");
  }
  /// Returns the number of words of 8 bytes that the matching of a sample
  /// needs.
  std::int64_t scratchWords() const { return rows + 5 * columns; }
};

/// The probability of reaching a state from the frame before is exp(peak) *
/// sum.
struct CtcArrival {
  PARTITA_IN_TEAM CtcArrival(const float *before, const std::int64_t *skips,
                             std::int64_t state) {
    float stays = before[state],
          steps = state > 0 ? before[state - 1] : -INFINITY,
          jumps = state > 1 && skips[state] ? before[state - 2] : -INFINITY;
    peak = fmaxf(fmaxf(stays, steps), fmaxf(jumps, -FLT_MAX));
    sum = expf(stays - peak) + expf(steps - peak) + expf(jumps - peak);
  }
  float peak, sum;
};

template <typename Team>
PARTITA_IN_TEAM void ctcAlphaOf(std::int64_t sample, AlignmentSizes sizes,
                                const float *emissions,
                                const std::int64_t *skips, float *alpha) {
  const std::int64_t states = sizes.columns;
  skips += sample * states;
  for (std::int64_t t = 0; t < sizes.rows; ++t) {
    const std::int64_t row = (sample * sizes.rows + t) * states;
    for (std::int64_t s = Team::index(); s < states; s += Team::size()) {
      float before = s < 2 ? 0.0F : -INFINITY;
      if (t > 0) {
        CtcArrival arrival(alpha + row - states, skips, s);
        before = arrival.peak + logf(arrival.sum);
      }
      alpha[row + s] = before + emissions[row + s];
    }
    Team::sync();
  }
}

/// A state passes its gradient back in shares that add up to 1. That stays
/// accurate for long inputs, where exp(alpha + beta - loss) cancels badly.
template <typename Team>
PARTITA_IN_TEAM void ctcGradientOf(std::int64_t sample, AlignmentSizes sizes,
                                   const float *alpha,
                                   const std::int64_t *skips,
                                   const float *dalpha, float *demissions) {
  const std::int64_t states = sizes.columns;
  skips += sample * states;
  for (std::int64_t t = sizes.rows - 1; t >= 0; --t) {
    const std::int64_t row = (sample * sizes.rows + t) * states;
    for (std::int64_t s = Team::index(); s < states; s += Team::size()) {
      float gradient = dalpha[row + s];
      bool goesOn = t + 1 < sizes.rows && alpha[row + s] != -INFINITY;
      for (std::int64_t to = s; goesOn && to <= s + 2 && to < states; ++to) {
        float later = demissions[row + states + to];
        if (later == 0 || (to == s + 2 && !skips[to]))
          continue;
        CtcArrival arrival(alpha + row, skips, to);
        gradient += later * expf(alpha[row + s] - arrival.peak) / arrival.sum;
      }
      demissions[row + s] = gradient;
    }
    Team::sync();
  }
}

/// Adds one row after another by a shortest augmenting path (Jonker and
/// Volgenant, 1987). The potentials keep all reduced costs non-negative.
template <typename Team> class Matching {
public:
  PARTITA_IN_TEAM Matching(std::int64_t sample, AlignmentSizes sizes,
                           const float *cost, std::int64_t *chosen,
                           void *scratch)
      : rows(sizes.rows), columns(sizes.columns),
        cost(cost + sample * rows * columns), columnOf(chosen + sample * rows),
        rowPotential(static_cast<double *>(scratch)),
        columnPotential(rowPotential + rows),
        distance(columnPotential + columns),
        rowOf(reinterpret_cast<std::int64_t *>(distance + columns)),
        reachedFrom(rowOf + columns), isSettled(reachedFrom + columns) {}

  PARTITA_IN_TEAM void solve() {
    for (std::int64_t j = Team::index(); j < columns; j += Team::size()) {
      columnPotential[j] = 0;
      rowOf[j] = kFree;
    }
    for (std::int64_t row = 0; row < rows; ++row)
      augment(row, findFreeColumn(row));
  }

private:
  static constexpr std::int64_t kFree = -1;

  /// Runs Dijkstra's search from `row`, and leaves its length in `reach`.
  PARTITA_IN_TEAM std::int64_t findFreeColumn(std::int64_t row) {
    for (std::int64_t j = Team::index(); j < columns; j += Team::size()) {
      distance[j] = DBL_MAX;
      isSettled[j] = 0;
    }
    Team::sync();
    for (double offset = 0;; offset = reach - rowPotential[row]) {
      double nearest = DBL_MAX;
      // Of equally near columns a free one comes first, as it ends the search.
      std::int64_t order = 2 * columns;
      for (std::int64_t j = Team::index(); j < columns; j += Team::size()) {
        if (isSettled[j])
          continue;
        float price = cost[row * columns + j];
        double through = offset + (fabsf(price) < FLT_MAX ? price : FLT_MAX) -
                         columnPotential[j];
        if (through < distance[j]) {
          distance[j] = through;
          reachedFrom[j] = row;
        }
        std::int64_t own = rowOf[j] == kFree ? j : columns + j;
        if (distance[j] < nearest || (distance[j] == nearest && own < order)) {
          nearest = distance[j];
          order = own;
        }
      }
      reach = Team::least(nearest);
      order = Team::least(nearest == reach ? order : 2 * columns);
      if (order < columns)
        return order;
      std::int64_t column = order - columns;
      if (column % Team::size() == Team::index())
        isSettled[column] = 1;
      row = rowOf[column];
    }
  }

  PARTITA_IN_TEAM void augment(std::int64_t row, std::int64_t column) {
    Team::sync();
    for (std::int64_t j = Team::index(); j < columns; j += Team::size())
      if (isSettled[j]) {
        rowPotential[rowOf[j]] += reach - distance[j];
        columnPotential[j] -= reach - distance[j];
      }
    Team::sync();
    if (Team::index() == 0) {
      rowPotential[row] = reach;
      columnOf[row] = kFree;
      while (column != kFree) {
        std::int64_t owner = reachedFrom[column], released = columnOf[owner];
        rowOf[column] = owner;
        columnOf[owner] = column;
        column = released;
      }
    }
    Team::sync();
  }

  std::int64_t rows, columns;
  const float *cost;
  std::int64_t *columnOf;
  double *rowPotential, *columnPotential, *distance;
  std::int64_t *rowOf, *reachedFrom, *isSettled;
  double reach = 0;
};

} // namespace partita::kernels

#undef PARTITA_IN_TEAM

#endif // PARTITA_RUNTIME_KERNELS_ALIGNMENT_H
