//===- Recomputation.h - What runs again, and when --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Activation checkpointing as an analysis, which the search asks and the pass
// applies. docs/internals/ir.md has the rules.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_RECOMPUTE_RECOMPUTATION_H
#define PARTITA_PASSES_RECOMPUTE_RECOMPUTATION_H

#include "mlir/Dialect/Func/IR/FuncOps.h"
#include <string>
#include <vector>

namespace partita::recompute {

/// Values of --recompute that are no patterns, and select nothing here: the
/// search decides; nothing, whatever the plan file says.
inline constexpr llvm::StringLiteral kAuto = "auto", kOff = "off";
/// The pattern for everything between automatically chosen checkpoints.
inline constexpr llvm::StringLiteral kEverything = "*";

/// Of the whole batch on all ranks, before fusion. Weights, their gradients and
/// what is computed from weights alone do not count.
struct ActivationBytes {
  /// What the forward pass leaves for the backward pass.
  int64_t kept = 0;
  /// The most at any time, with the gradients of activations.
  int64_t peak = 0;
};

/// The forward operations that the backward pass of a step runs again for a
/// list of patterns. The step may be planned or not, and is not changed.
class Recomputation {
public:
  struct Replay {
    /// The forward operation, and the backward one that its copy precedes.
    mlir::Operation *op, *before;
  };

  /// Fails after reporting a pattern that matches nothing.
  static mlir::FailureOr<Recomputation>
  compute(mlir::func::FuncOp step, llvm::ArrayRef<std::string> patterns);

  /// In the order in which they run; no operation occurs twice.
  llvm::ArrayRef<Replay> getReplays() const { return replays; }
  /// Whether the backward pass reads a copy in place of `value`.
  bool isDropped(mlir::Value value) const { return dropped.contains(value); }

  ActivationBytes activationBytes() const;

  /// Inserts the copies into the step.
  void apply() const;

private:
  mlir::func::FuncOp step;
  std::vector<Replay> replays;
  llvm::DenseSet<mlir::Value> dropped;
};

/// Refuses a pattern that matches nothing in `step`, and warns of those that
/// would save no memory by themselves.
mlir::LogicalResult checkPatterns(mlir::func::FuncOp step,
                                  llvm::ArrayRef<std::string> patterns);

} // namespace partita::recompute

#endif // PARTITA_PASSES_RECOMPUTE_RECOMPUTATION_H
