//===- RecurrentCells.h - One time step of one hidden unit ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The arithmetic of Recurrent and RecurrentGrad between their matmuls, for both
// back ends. It has no branches, so that a loop over the units vectorizes.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_KERNELS_RECURRENTCELLS_H
#define PARTITA_RUNTIME_KERNELS_RECURRENTCELLS_H

#include "Sizes.h"
#include "partita/fused.h"

#include <cmath>
#include <type_traits>

#ifdef __CUDACC__
#include <cuda_runtime.h>
#define PARTITA_IN_CELL __device__ inline
#else
#include "partita/vector_math.h"
#define PARTITA_IN_CELL __attribute__((always_inline)) inline
#endif

namespace partita::kernels {

enum class Cell { tanh, relu, gru, lstm };

/// What both back ends make of RecurrentSizes.
struct RecurrentPlan {
  /// Throws `Error` for sizes that are not legal.
  RecurrentPlan(const char *kernel, const RecurrentSizes &sizes, bool hasF16)
      : batch(sizes.batch), steps(sizes.steps), hidden(sizes.hidden),
        gates(static_cast<std::int64_t>(sizes.gates.size())),
        width(gates * hidden), savedWidth(gates == 1 ? hidden : width + hidden),
        cell(gates == 4   ? Cell::lstm
             : gates == 3 ? Cell::gru
             : sizes.relu ? Cell::relu
                          : Cell::tanh),
        reverse(sizes.reverse) {
    checkShape(kernel, {batch, steps, hidden});
    checkElements(kernel, sizes.factors, hasF16);
    if (gates != 1 && (sizes.relu || (gates != 3 && gates != 4)))
      refuse(kernel, "found " + std::to_string(gates) +
                         " gates, expected 1 or, without a ReLU, 3 or 4");
    checkPermutation(kernel, sizes.gates, sizes.gates.size());
    for (std::int64_t i = 0; i < gates; ++i)
      column[i] = sizes.gates[i] * hidden;
  }

  /// The time of the step that the forward pass takes as its i-th.
  std::int64_t timeOf(std::int64_t i) const {
    return reverse ? steps - 1 - i : i;
  }

  /// Calls visit(cell) with the cell as a type, whose `value` it is.
  template <typename Visit> void withCell(const Visit &visit) const {
    if (cell == Cell::lstm)
      visit(std::integral_constant<Cell, Cell::lstm>());
    else if (cell == Cell::gru)
      visit(std::integral_constant<Cell, Cell::gru>());
    else if (cell == Cell::relu)
      visit(std::integral_constant<Cell, Cell::relu>());
    else
      visit(std::integral_constant<Cell, Cell::tanh>());
  }

  std::int64_t batch, steps, hidden, gates;
  /// Of the rows of x and of `saved`.
  std::int64_t width, savedWidth;
  /// Where each gate begins in a row of x.
  std::int64_t column[4] = {};
  Cell cell;
  bool reverse;
};

#ifdef __CUDACC__
PARTITA_IN_CELL float gateSigmoid(float x) { return 1.0f / (1.0f + expf(-x)); }
PARTITA_IN_CELL float gateTanh(float x) { return tanhf(x); }
#else
PARTITA_IN_CELL float gateSigmoid(float x) {
  return 1.0f / (1.0f + fastExp(-x));
}
PARTITA_IN_CELL float gateTanh(float x) { return fastTanh(x); }
#endif

/// A time step of the forward pass, which updates `hidden` and `cell` in place.
/// Its functions compute unit j of sample b.
struct ForwardStep {
  RecurrentPlan plan;
  const float *x;
  const std::int64_t *lengths;
  /// hidden w^T + bias, [batch, width], whose rows lie `productStride` apart.
  float *product;
  std::int64_t productStride;
  float *y, *previous, *saved, *hidden, *cell;
  std::int64_t time = 0;

  PARTITA_IN_CELL bool hasEnded(std::int64_t b) const {
    return lengths && time >= lengths[b];
  }

  template <Cell kCell>
  PARTITA_IN_CELL void advance(std::int64_t b, std::int64_t j) const {
    const std::int64_t h = plan.hidden, row = b * plan.steps + time;
    const std::int64_t *at = plan.column;
    const float *in = x + row * plan.width + j;
    const float *past = product + b * productStride + j;
    float *kept = saved + row * plan.savedWidth + j;
    float before = hidden[b * h + j], next;
    if constexpr (kCell == Cell::lstm) {
      float input = kept[0] = gateSigmoid(in[at[0]] + past[at[0]]);
      float output = kept[h] = gateSigmoid(in[at[1]] + past[at[1]]);
      float forget = kept[2 * h] = gateSigmoid(in[at[2]] + past[at[2]]);
      float fresh = kept[3 * h] = gateTanh(in[at[3]] + past[at[3]]);
      float old = kept[4 * h] = cell[b * h + j];
      float state = cell[b * h + j] = forget * old + input * fresh;
      next = output * gateTanh(state);
    } else if constexpr (kCell == Cell::gru) {
      float update = kept[0] = gateSigmoid(in[at[0]] + past[at[0]]);
      float reset = kept[h] = gateSigmoid(in[at[1]] + past[at[1]]);
      float recalled = kept[3 * h] = past[at[2]];
      float fresh = kept[2 * h] = gateTanh(in[at[2]] + reset * recalled);
      next = fresh + update * (before - fresh);
    } else {
      float sum = in[0] + past[0];
      next = kept[0] = kCell == Cell::tanh ? gateTanh(sum)
                       : sum < 0.0f        ? 0.0f
                                           : sum;
    }
    previous[row * h + j] = before;
    y[row * h + j] = hidden[b * h + j] = next;
  }

  /// For a sample that has ended.
  PARTITA_IN_CELL void skip(std::int64_t b, std::int64_t j) const {
    const std::int64_t h = plan.hidden, row = b * plan.steps + time;
    previous[row * h + j] = hidden[b * h + j];
    y[row * h + j] = 0.0f;
    for (std::int64_t i = j; i < plan.savedWidth; i += h)
      saved[row * plan.savedWidth + i] = 0.0f;
  }
};

/// A time step of the backward pass. Before it `dhidden` and `dcell` are the
/// gradients by the state after the step, dy included. Afterwards they are
/// those by the state before it, except that dproduct w is still to be added.
struct BackwardStep {
  RecurrentPlan plan;
  const float *previous, *saved;
  const std::int64_t *lengths;
  /// `dproduct` is `dx` except in a GRU.
  float *dx, *dproduct, *dhidden, *dcell;
  std::int64_t time = 0;

  PARTITA_IN_CELL bool hasEnded(std::int64_t b) const {
    return lengths && time >= lengths[b];
  }

  template <Cell kCell>
  PARTITA_IN_CELL void advance(std::int64_t b, std::int64_t j) const {
    const std::int64_t h = plan.hidden, row = b * plan.steps + time;
    const std::int64_t *at = plan.column;
    const float *kept = saved + row * plan.savedWidth + j;
    float *din = dx + row * plan.width + j;
    float dnext = dhidden[b * h + j], dbefore = 0.0f;
    if constexpr (kCell == Cell::lstm) {
      float input = kept[0], output = kept[h], forget = kept[2 * h];
      float fresh = kept[3 * h], old = kept[4 * h];
      float shown = gateTanh(forget * old + input * fresh);
      float dstate = dcell[b * h + j] + dnext * output * (1.0f - shown * shown);
      din[at[0]] = dstate * fresh * input * (1.0f - input);
      din[at[1]] = dnext * shown * output * (1.0f - output);
      din[at[2]] = dstate * old * forget * (1.0f - forget);
      din[at[3]] = dstate * input * (1.0f - fresh * fresh);
      dcell[b * h + j] = dstate * forget;
    } else if constexpr (kCell == Cell::gru) {
      float update = kept[0], reset = kept[h], fresh = kept[2 * h];
      float recalled = kept[3 * h], before = previous[row * h + j];
      float *dpast = dproduct + row * plan.width + j;
      float dfresh = dnext * (1.0f - update) * (1.0f - fresh * fresh);
      din[at[0]] = dpast[at[0]] =
          dnext * (before - fresh) * update * (1.0f - update);
      din[at[1]] = dpast[at[1]] = dfresh * recalled * reset * (1.0f - reset);
      din[at[2]] = dfresh;
      dpast[at[2]] = dfresh * reset;
      dbefore = dnext * update;
    } else if constexpr (kCell == Cell::tanh) {
      din[0] = dnext * (1.0f - kept[0] * kept[0]);
    } else {
      din[0] = kept[0] > 0.0f ? dnext : 0.0f;
    }
    dhidden[b * h + j] = dbefore;
  }

  /// For a sample that has ended.
  PARTITA_IN_CELL void skip(std::int64_t b, std::int64_t j) const {
    const std::int64_t first = (b * plan.steps + time) * plan.width;
    for (std::int64_t i = j; i < plan.width; i += plan.hidden)
      dx[first + i] = dproduct[first + i] = 0.0f;
  }
};

} // namespace partita::kernels

#undef PARTITA_IN_CELL

#endif // PARTITA_RUNTIME_KERNELS_RECURRENTCELLS_H
