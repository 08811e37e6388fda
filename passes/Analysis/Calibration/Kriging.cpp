//===- Kriging.cpp - Interpolation between scattered points ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Dense linear algebra for some hundred points.
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Calibration/Kriging.h"
#include <algorithm>
#include <cmath>

namespace partita::cost {

std::vector<double>
nonNegativeLeastSquares(const std::vector<std::vector<double>> &a,
                        llvm::ArrayRef<double> b) {
  size_t rows = a.size(), columns = rows ? a.front().size() : 0;
  // Columns are brought to length 1, so that one tolerance serves all.
  std::vector<double> lengths(columns, 0), x(columns, 0), right(columns, 0);
  for (const std::vector<double> &row : a)
    for (size_t j = 0; j < columns; ++j)
      lengths[j] += row[j] * row[j];
  for (double &length : lengths)
    length = std::sqrt(length);
  std::vector<double> gram(columns * columns, 0);
  for (size_t i = 0; i < rows; ++i)
    for (size_t j = 0; j < columns; ++j) {
      if (lengths[j] <= 0)
        continue;
      double value = a[i][j] / lengths[j];
      right[j] += value * b[i];
      for (size_t k = 0; k < columns; ++k)
        if (lengths[k] > 0)
          gram[j * columns + k] += value * a[i][k] / lengths[k];
    }
  constexpr int kMostSweeps = 5000;
  constexpr double kStill = 1e-10;
  std::vector<double> gradient(columns);
  for (size_t j = 0; j < columns; ++j)
    gradient[j] = -right[j];
  for (int sweep = 0; sweep < kMostSweeps; ++sweep) {
    double moved = 0, largest = 0;
    for (size_t j = 0; j < columns; ++j) {
      if (lengths[j] <= 0)
        continue;
      double next = std::max(0.0, x[j] - gradient[j]);
      double step = next - x[j];
      x[j] = next;
      moved = std::max(moved, std::abs(step));
      largest = std::max(largest, next);
      if (step != 0)
        for (size_t k = 0; k < columns; ++k)
          gradient[k] += step * gram[k * columns + j];
    }
    if (moved <= kStill * largest)
      break;
  }
  for (size_t j = 0; j < columns; ++j)
    x[j] = lengths[j] > 0 ? x[j] / lengths[j] : 0;
  return x;
}

double Kriging::similarity(llvm::ArrayRef<double> a,
                           llvm::ArrayRef<double> b) const {
  double sum = 0;
  for (size_t i = 0; i < a.size(); ++i)
    sum += (a[i] - b[i]) * (a[i] - b[i]);
  double distance = std::sqrt(sum) / length;
  return std::exp(-distance) * (1 + distance);
}

bool Kriging::fit(double triedLength, double triedNoise) {
  length = triedLength;
  size_t n = points.size();
  // The Cholesky factor L, below the diagonal and on it.
  std::vector<double> factor(n * n, 0);
  for (size_t i = 0; i < n; ++i)
    for (size_t j = 0; j <= i; ++j) {
      double sum = similarity(points[i], points[j]) + (i == j ? triedNoise : 0);
      for (size_t k = 0; k < j; ++k)
        sum -= factor[i * n + k] * factor[j * n + k];
      if (i != j)
        factor[i * n + j] = sum / factor[j * n + j];
      else if (sum > 1e-12)
        factor[i * n + i] = std::sqrt(sum);
      else
        return false;
    }
  // Its inverse, in place of it and row by row, as the compiler can vectorise
  // sums of rows; then the inverse of the covariance from that.
  std::vector<double> row(n);
  for (size_t i = 0; i < n; ++i) {
    std::fill_n(row.begin(), i, 0.0);
    for (size_t k = 0; k < i; ++k) {
      double left = factor[i * n + k];
      for (size_t j = 0; j <= k; ++j)
        row[j] -= left * factor[k * n + j];
    }
    double scale = 1 / factor[i * n + i];
    for (size_t j = 0; j < i; ++j)
      factor[i * n + j] = scale * row[j];
    factor[i * n + i] = scale;
  }
  inverse.assign(n * n, 0);
  for (size_t k = 0; k < n; ++k)
    for (size_t i = 0; i <= k; ++i) {
      double left = factor[k * n + i];
      for (size_t j = 0; j <= i; ++j)
        inverse[i * n + j] += left * factor[k * n + j];
    }
  weights.assign(n, 0);
  for (size_t i = 0; i < n; ++i)
    for (size_t j = 0; j < i; ++j)
      inverse[j * n + i] = inverse[i * n + j];
  for (size_t i = 0; i < n; ++i)
    for (size_t j = 0; j < n; ++j)
      weights[i] += inverse[i * n + j] * values[j];
  // Equation 5.12 of the book.
  predictions.resize(n);
  double squares = 0;
  for (size_t i = 0; i < n; ++i) {
    double off = weights[i] / inverse[i * n + i];
    predictions[i] = values[i] - off;
    squares += off * off;
  }
  looError = n > 1 ? std::sqrt(squares / double(n)) : 0;
  return true;
}

/// Every n-th member, so that there are no more than `most`.
template <typename T>
static std::vector<T> thinnedOut(const std::vector<T> &all, size_t most) {
  size_t every = (all.size() + most - 1) / most;
  std::vector<T> some;
  for (size_t i = 0; i < all.size(); i += every)
    some.push_back(all[i]);
  return some;
}

void Kriging::choose() {
  constexpr double kLengths[] = {1, 2, 4, 8}, kNoises[] = {1e-3, 3e-2, 0.3};
  double best = -1, bestLength = kLengths[0], bestNoise = kNoises[1];
  for (double tried : kLengths)
    for (double triedNoise : kNoises)
      if (fit(tried, triedNoise) && (best < 0 || looError < best)) {
        best = looError;
        bestLength = tried;
        bestNoise = triedNoise;
      }
  length = bestLength;
  noise = bestNoise;
}

Kriging::Kriging(std::vector<std::vector<double>> givenPoints,
                 std::vector<double> givenValues)
    : points(std::move(givenPoints)), values(std::move(givenValues)) {
  // Solving takes the cube of the number of points, and a part of them tells
  // the choices apart as well.
  constexpr size_t kMostTried = 128;
  if (points.size() > kMostTried) {
    Kriging some(thinnedOut(points, kMostTried),
                 thinnedOut(values, kMostTried));
    length = some.length;
    noise = some.noise;
  } else {
    choose();
  }
  if (!fit(length, noise)) {
    points.clear();
    values.clear();
    (void)fit(length, noise);
  }
}

Kriging::Value Kriging::at(llvm::ArrayRef<double> point) const {
  size_t n = points.size();
  std::vector<double> alike(n);
  Value value;
  for (size_t i = 0; i < n; ++i) {
    alike[i] = similarity(points[i], point);
    value.mean += alike[i] * weights[i];
  }
  for (size_t i = 0; i < n; ++i) {
    double sum = 0;
    for (size_t j = 0; j < n; ++j)
      sum += inverse[i * n + j] * alike[j];
    value.doubt -= alike[i] * sum;
  }
  value.doubt = std::clamp(value.doubt, 0.0, 1.0);
  return value;
}

} // namespace partita::cost
