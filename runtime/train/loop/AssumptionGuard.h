//===- AssumptionGuard.h - Reports broken assumptions -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_LOOP_ASSUMPTIONGUARD_H
#define PARTITA_RUNTIME_TRAIN_LOOP_ASSUMPTIONGUARD_H

#include "data/Samples.h"
#include "step/ViolationNote.h"

namespace partita {

/// Names the sample of a data set that has broken an assumption.
class AssumptionGuard : public ViolationNote {
public:
  using ViolationNote::ViolationNote;

  /// Returns the error message. `idAt` gives the sample at a place of the
  /// batch, and `when` is such as "at step 3".
  std::string describe(const Program &program, const Violation &violation,
                       const DataSet &data,
                       const std::function<std::int64_t(std::int64_t)> &idAt,
                       const std::string &when) const;
};

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_LOOP_ASSUMPTIONGUARD_H
