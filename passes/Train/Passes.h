//===- Passes.h - Passes of the Train phase ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Declarations of the passes described in Passes.td.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_PASSES_H
#define PARTITA_PASSES_TRAIN_PASSES_H

#include "dialects/NN/IR/Function.h"
#include "dialects/NN/Optimizers/Optimizer.h"
#include "mlir/Pass/Pass.h"
#include <memory>
#include <string>

namespace partita {

/// The class axis where the user has named none.
inline constexpr int64_t kDefaultClassAxis = INT64_MIN;

#define GEN_PASS_DECL
#include "passes/Train/Passes.h.inc"

std::unique_ptr<mlir::Pass>
createBuildGradients(const BuildGradientsOptions &options,
                     const nn::Hyperparameters &hyperparameters);

#define GEN_PASS_REGISTRATION
#include "passes/Train/Passes.h.inc"

} // namespace partita

#endif // PARTITA_PASSES_TRAIN_PASSES_H
