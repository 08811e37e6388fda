//===- RecurrentTest.cpp - LSTM, GRU and RNN ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "Halves.h"
#include "partita/fused.h"

using namespace partita;
using namespace partita::testing;

namespace recurrent {
namespace {

/// The inputs of a layer, in the order of its gradients.
enum Input { kX, kHidden, kCell, kBias, kW, kInputs };
using Inputs = std::array<Doubles, kInputs>;

double sigmoid(double x) { return 1 / (1 + std::exp(-x)); }

/// ONNX's definition. Returns y, the last hidden state and the last cell, one
/// behind the other.
Doubles reference(const RecurrentSizes &s, const Inputs &in,
                  const Dims &lengths) {
  const std::int64_t h = s.hidden, g = s.gates.size();
  Doubles y(s.batch * s.steps * h), hidden = in[kHidden], cell = in[kCell];
  for (std::int64_t b = 0; b < s.batch; ++b)
    for (std::int64_t i = 0; i < lengths[b]; ++i) {
      std::int64_t row = b * s.steps + (s.reverse ? lengths[b] - 1 - i : i);
      Doubles past = in[kBias];
      for (std::int64_t k = 0; k < g * h * h; ++k)
        past[k / h] += in[kW][k] * hidden[b * h + k % h];
      for (std::int64_t j = 0; j < h; ++j) {
        auto x = [&](int gate) {
          return in[kX][(row * g + s.gates[gate]) * h + j];
        };
        auto p = [&](int gate) { return past[s.gates[gate] * h + j]; };
        auto open = [&](int gate) { return sigmoid(x(gate) + p(gate)); };
        double &state = hidden[b * h + j], &c = cell[b * h + j];
        if (g == 4) {
          c = open(2) * c + open(0) * std::tanh(x(3) + p(3));
          state = open(1) * std::tanh(c);
        } else if (g == 3) {
          state = (1 - open(0)) * std::tanh(x(2) + open(1) * p(2)) +
                  open(0) * state;
        } else {
          state = s.relu ? std::max(x(0) + p(0), 0.0) : std::tanh(x(0) + p(0));
        }
        y[row * h + j] = state;
      }
    }
  y.insert(y.end(), hidden.begin(), hidden.end());
  if (g == 4)
    y.insert(y.end(), cell.begin(), cell.end());
  return y;
}

class Recurrence : public KernelTest {
protected:
  /// With `hasAll` there is every optional input. `Factor` is the type of w.
  template <typename Factor = float>
  void check(const RecurrentSizes &s, bool hasAll, double tolerance = 1e-5);
};

template <typename Factor>
void Recurrence::check(const RecurrentSizes &s, bool hasAll, double tolerance) {
  SCOPED_TRACE(
      toString({s.batch, s.steps, s.hidden, s.reverse, s.relu, hasAll}) +
      toString(s.gates));
  const std::size_t g = s.gates.size(), h = s.hidden, units = s.batch * h;
  const std::size_t all = units * s.steps;
  const bool isLstm = g == 4;
  auto optional = [&](std::size_t count, unsigned seed) {
    return hasAll ? randomFloats(count, seed) : Floats(count);
  };
  auto ifAll = [&](const auto &values) {
    return hasAll ? values.data() : nullptr;
  };
  Floats x = randomFloats(all * g, 1), hidden = optional(units, 2),
         cell = optional(units, 3), bias = optional(g * h, 4);
  float bound = 1 / std::sqrt(float(h + 1));
  Floats drawn = randomFloats(g * h * h, 5, -bound, bound);
  std::vector<Factor> w(drawn.begin(), drawn.end());
  Dims lengths(s.batch, s.steps);
  for (std::int64_t b = 0; hasAll && b < s.batch; ++b)
    lengths[b] -= b % (s.steps + 1);
  const Inputs inputs = {toDoubles(x), toDoubles(hidden), toDoubles(cell),
                         toDoubles(bias),
                         toDoubles(Floats(w.begin(), w.end()))};

  Output y(all), previous(all), saved(g == 1 ? all : (g + 1) * all);
  Output lastHidden(units), lastCell(isLstm ? units : 0);
  Recurrent(device, s)(stream, w.data(), x.data(), ifAll(bias), ifAll(hidden),
                       isLstm ? ifAll(cell) : nullptr, ifAll(lengths), y.data(),
                       previous.data(), saved.data(), lastHidden.data(),
                       isLstm ? lastCell.data() : nullptr);
  Floats results = y.get();
  for (const Floats &last : {lastHidden.get(), lastCell.get()})
    results.insert(results.end(), last.begin(), last.end());
  expectClose(results, reference(s, inputs, lengths), tolerance);

  Floats dy = randomFloats(all, 6), dlastHidden = optional(units, 7),
         dlastCell = optional(isLstm ? units : 0, 8);
  Output dx(all * g), dhidden(units), dcell(isLstm ? units : 0),
      dproduct(g == 3 ? all * g : 0);
  Floats before = previous.get(), kept = saved.get();
  RecurrentGrad(device, s)(
      stream, w.data(), before.data(), kept.data(), dy.data(),
      ifAll(dlastHidden), isLstm ? ifAll(dlastCell) : nullptr, ifAll(lengths),
      dx.data(), dhidden.data(), isLstm ? dcell.data() : nullptr,
      g == 3 ? dproduct.data() : nullptr);
  Floats sums = g == 3 ? dproduct.get() : dx.get(), dbias(g * h), dw(g * h * h);
  for (std::size_t i = 0; i < sums.size(); ++i) {
    dbias[i % (g * h)] += sums[i];
    for (std::size_t j = 0; j < h; ++j)
      dw[i % (g * h) * h + j] += sums[i] * before[i / (g * h) * h + j];
  }
  Doubles weights = toDoubles(dy);
  for (const Floats &last : {dlastHidden, dlastCell})
    weights.insert(weights.end(), last.begin(), last.end());
  // Each gradient is compared with a central difference along one direction.
  const Floats gradients[] = {dx.get(), dhidden.get(), dcell.get(), dbias, dw};
  for (int which = 0; which < kInputs; ++which) {
    Floats direction = randomFloats(gradients[which].size(), 9);
    double slope = 0, squares = 0;
    for (std::size_t i = 0; i < direction.size(); ++i) {
      slope += double(direction[i]) * gradients[which][i];
      squares += double(gradients[which][i]) * gradients[which][i];
    }
    auto moved = [&](const Doubles &distance) {
      Inputs other = inputs;
      for (std::size_t i = 0; i < direction.size(); ++i)
        other[which][i] += distance[0] * direction[i];
      return reference(s, other, lengths);
    };
    EXPECT_NEAR(slope, centralDifferences(moved, {0.0}, weights, 1e-7)[0],
                tolerance * (1 + std::sqrt(squares)))
        << "input " << which;
  }
}

TEST_F(Recurrence, all_cells_in_both_directions) {
  for (const Dims &gates : {Dims{0}, Dims{1, 0, 2}, Dims{0, 3, 1, 2}})
    for (bool reverse : {false, true})
      for (bool hasAll : {false, true})
        check({5, 3, 7, gates, reverse}, hasAll);
  check({5, 3, 7, {0}, /*reverse=*/false, /*relu=*/true}, /*hasAll=*/true);
}

TEST_F(Recurrence, several_panels_of_rows_and_columns) {
  check({19, 2, 101, {0, 1, 2, 3}}, /*hasAll=*/true);
  check({8, 2, 48, {0, 1, 2}}, /*hasAll=*/true);
}

TEST_F(Recurrence, without_samples_steps_or_units) {
  check({0, 3, 4, {0, 1, 2, 3}}, /*hasAll=*/true);
  check({2, 0, 4, {0, 1, 2, 3}}, /*hasAll=*/true);
  check({2, 3, 0, {0, 1, 2}}, /*hasAll=*/true);
}

TEST_F(Recurrence, weights_in_16_bits) {
  forEachHalf([&](auto half) {
    using Half = decltype(half);
    RecurrentSizes sizes{5, 3, 8, {0, 1, 2, 3}};
    sizes.factors = HalfType<Half>::type;
    check<Half>(sizes, /*hasAll=*/true, kIsGpu ? HalfType<Half>::step : 1e-5);
  });
}

TEST_F(Recurrence, refuses_other_gates) {
  EXPECT_THROW(Recurrent(device, {1, 1, 1, {0, 1}}), Error);
  EXPECT_THROW(Recurrent(device, {1, 1, 1, {0, 1, 1}}), Error);
  EXPECT_THROW(RecurrentGrad(device, {1, 1, 1, {0, 1, 2}, false, true}), Error);
}

} // namespace
} // namespace recurrent
