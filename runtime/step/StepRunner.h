//===- StepRunner.h - Where a step gets its micro-batches -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_STEP_STEPRUNNER_H
#define PARTITA_RUNTIME_STEP_STEPRUNNER_H

#include "base/StepBatches.h"

namespace partita {

/// Answers Rank::loadBatch as long as it exists. The trainer's reads a data
/// set, and the library's has what its caller has written.
class StepRunner {
public:
  explicit StepRunner(Rank &rank) : rank(rank) { rank.runner = this; }
  StepRunner(const StepRunner &) = delete;
  StepRunner &operator=(const StepRunner &) = delete;
  virtual ~StepRunner() { rank.runner = nullptr; }

protected:
  Rank &rank;

private:
  friend class Rank;

  virtual const StepBatches &batches() const = 0;
  /// Fills the inputs with a batch, in the order of the compute stream.
  virtual void load(std::int64_t batch) = 0;
};

/// Tells the kernels of `eval()` or `predict()` where their batch lies in the
/// data, as long as it exists. Random numbers depend only on that: each global
/// batch is a step of its own, with a number that training does not use.
class EvaluatedBatch {
public:
  EvaluatedBatch(const Program &program, Rank &rank, std::int64_t sample)
      : rank(rank), trainingStep(rank.stepIndex) {
    const std::int64_t batch = program.inputBatch();
    const std::int64_t period =
        program.globalBatch % batch == 0 ? program.globalBatch : batch;
    rank.stepIndex = -1 - sample / period;
    rank.firstSample = sample % period / batch * batch;
  }
  EvaluatedBatch(const EvaluatedBatch &) = delete;
  EvaluatedBatch &operator=(const EvaluatedBatch &) = delete;
  ~EvaluatedBatch() {
    rank.stepIndex = trainingStep;
    rank.firstSample = 0;
  }

private:
  Rank &rank;
  const std::int64_t trainingStep;
};

} // namespace partita

#endif // PARTITA_RUNTIME_STEP_STEPRUNNER_H
