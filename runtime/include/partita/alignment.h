//===- alignment.h - CTC and matching ---------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_ALIGNMENT_H
#define PARTITA_ALIGNMENT_H

#include "partita/kernels.h"

namespace partita {

/// Computes the forward variables of the CTC loss from log-probabilities. Both
/// are [samples, frames, states]. A path begins in state 0 or 1. It stays or
/// goes on by one state, or by two if `skips` [samples, states] is not 0 at its
/// goal.
class CtcAlpha : public Kernel {
public:
  CtcAlpha(Device &device, std::int64_t samples, std::int64_t frames,
           std::int64_t states);
  void operator()(Stream &stream, const float *emissions,
                  const std::int64_t *skips, float *alpha) const;
};

class CtcAlphaGrad : public Kernel {
public:
  CtcAlphaGrad(Device &device, std::int64_t samples, std::int64_t frames,
               std::int64_t states);
  void operator()(Stream &stream, const float *alpha, const std::int64_t *skips,
                  const float *dalpha, float *demissions) const;
};

/// Gives each row of `cost` [samples, rows, columns] a column of its own, at
/// the least total cost. NaN and infinities count as the largest finite costs.
class LinearAssignment : public Kernel {
public:
  LinearAssignment(Device &device, std::int64_t samples, std::int64_t rows,
                   std::int64_t columns);
  void operator()(Stream &stream, const float *cost,
                  std::int64_t *chosen) const;
};

} // namespace partita

#endif // PARTITA_ALIGNMENT_H
