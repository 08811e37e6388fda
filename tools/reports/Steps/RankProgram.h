//===- RankProgram.h - the operations of a simulated rank -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_STEPS_RANKPROGRAM_H
#define PARTITA_TOOLS_REPORTS_STEPS_RANKPROGRAM_H

#include "dialects/SPMD/IR/StepOrder.h"
#include "passes/Analysis/Simulator/Simulator.h"
#include <map>

namespace partita::sweep {

/// A parameter in a bucket, or its 16-bit copy.
struct BucketMember {
  llvm::StringRef parameter;
  double bytes = 0;
};

/// The ranks that are simulated as one, and the operations that they run.
struct RankProgram {
  RankProgram(mlir::ModuleOp scheduled, const cost::SimClass &simulated);

  /// Returns null for the actions of the runtime, which have no operation.
  mlir::Operation *operationOf(const cost::SimSpan &span) const {
    return span.action < actions.size() ? actions[span.action] : nullptr;
  }
  /// Returns the members by the number of their bucket.
  std::map<int64_t, std::vector<BucketMember>> membersOfBuckets() const;

  const cost::SimClass &simulated;
  /// The place of their class among those of the module.
  size_t inModule = 0;
  /// This is null if the class has no training step.
  mlir::func::FuncOp step;
  llvm::SmallVector<mlir::Operation *> actions;
};

} // namespace partita::sweep

#endif // PARTITA_TOOLS_REPORTS_STEPS_RANKPROGRAM_H
