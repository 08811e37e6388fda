//===- Kriging.h - Interpolation between scattered points -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Gaussian process regression with a constant variance (Rasmussen and Williams,
// "Gaussian Processes for Machine Learning", 2006): values at points of a space
// are one random function of mean 0, whose values at two points resemble each
// other by exp(-d) (1 + d) with d their distance over a length (Matern, nu =
// 3/2, ibid. eq. 4.17 without the factor sqrt(3)).
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_CALIBRATION_KRIGING_H
#define PARTITA_PASSES_ANALYSIS_CALIBRATION_KRIGING_H

#include "llvm/ADT/ArrayRef.h"
#include <cstddef>
#include <vector>

namespace partita::cost {

/// Non-negative factors x with the least sum of squares of A x - b, by
/// coordinate descent (Franc, Hlavac and Navara, 2005). `a` has a row for each
/// entry of b, all of the same length.
std::vector<double>
nonNegativeLeastSquares(const std::vector<std::vector<double>> &a,
                        llvm::ArrayRef<double> b);

class Kriging {
public:
  struct Value {
    double mean = 0;
    /// Of the function there, without noise, as a share of its variance
    /// everywhere: 0 at a point without noise, 1 far from all.
    double doubt = 1;
  };

  /// Takes the length, among a few, and the noise that predict each value best
  /// from the others. Points have the same dimension; there may be none.
  Kriging(std::vector<std::vector<double>> points, std::vector<double> values);

  Value at(llvm::ArrayRef<double> point) const;

  /// What each value would be by the others.
  llvm::ArrayRef<double> leftOut() const { return predictions; }
  /// Root of the mean square of what the values are off by from the function of
  /// the others; 0 for fewer than two values.
  double error() const { return looError; }

private:
  double similarity(llvm::ArrayRef<double> a, llvm::ArrayRef<double> b) const;
  /// Solves for one choice of length and noise; false where that is singular.
  bool fit(double triedLength, double triedNoise);
  /// Sets length and noise to what predicts the values best.
  void choose();

  std::vector<std::vector<double>> points;
  std::vector<double> values;
  double length = 1, noise = 0, looError = 0;
  /// Inverse of the covariance, row-major, and its product with the values.
  std::vector<double> inverse, weights, predictions;
};

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_CALIBRATION_KRIGING_H
