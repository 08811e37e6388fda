//===- MicroStep.h - A planned function on one micro-batch ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PARTITION_MICROSTEP_H
#define PARTITA_PASSES_PARTITION_MICROSTEP_H

#include "passes/Partition/SampleFlow.h"

namespace partita {

/// A copy of `function` named `name`, inserted before it, that works on
/// `sizes[i]` samples of the i-th batch shard over `batchAxes`. Sums over the
/// samples of @step become nn.accumulate; what needs them whole is left out of
/// the copy named "accumulate".
mlir::func::FuncOp buildMicroStep(mlir::func::FuncOp function,
                                  llvm::StringRef name, const SampleFlow &flow,
                                  const dist::ValueLayouts &layouts,
                                  const std::vector<int> &batchAxes,
                                  llvm::ArrayRef<int64_t> sizes);

} // namespace partita

#endif // PARTITA_PASSES_PARTITION_MICROSTEP_H
