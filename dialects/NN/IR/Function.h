//===- Function.h - A step that its caller drives ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// With --function, @step has no loss and no optimizer. Its forward pass returns
// the model's outputs, and its backward pass starts from their gradients, which
// are further arguments. Each pass becomes a call of its own:
//
//   func.func @step(%x, %dy {partita.gradient_of = "y"})
//       -> (tensor {nn.name = "y"}, tensor {partita.gradient_of = "x"}) {
//     %w  = nn.read @w
//     %y  = nn.mul %x, %w
//     %dx = nn.mul %dy, %w {nn.pass = #nn.pass<backward>}
//     return %y, %dx
//   }
//
// So an argument or a result may belong to the backward pass.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_FUNCTION_H
#define PARTITA_DIALECTS_NN_IR_FUNCTION_H

#include "dialects/NN/IR/Pass.h"
#include "mlir/Interfaces/FunctionInterfaces.h"
#include <optional>

namespace partita::nn {

/// How a tensor of the caller lies on the ranks.
enum class CallerLayout : std::uint8_t {
  /// The first rank has all of it.
  first,
  /// Every rank has all of it.
  replicated,
  /// The first dimension is divided among the ranks as by `torch.chunk`.
  rows
};
constexpr llvm::StringLiteral choicesOf(CallerLayout /*unused*/) {
  return "first|replicated|rows";
}

/// The content of `partita.function`.
struct FunctionForm {
  /// `data` holds for inputs and outputs. A gradient lies as its subject does.
  CallerLayout weights = CallerLayout::replicated, data = CallerLayout::rows;
  /// True if dropout and batch norm are in eval mode.
  bool evaluates = false;

  /// Returns nothing for a training program.
  static std::optional<FunctionForm> of(mlir::Operation *moduleOrInner);
  void recordOn(mlir::ModuleOp module) const;
};

bool compilesToFunction(mlir::Operation *moduleOrInner);

/// These return the output, input or weight of which an argument or a returned
/// value is the gradient. They return null for anything else.
mlir::StringAttr gradientSubjectOf(mlir::Value argument);
mlir::StringAttr gradientSubjectOf(mlir::OpOperand &returned);

/// Returns the pass that needs the value of `use`. That is the pass of its
/// owner, except that the backward pass returns the gradients.
Pass passOfUse(mlir::OpOperand &use);

/// Appends to @step the result that holds the gradient of `subject`, and
/// returns its number.
unsigned addGradientResult(mlir::FunctionOpInterface step, mlir::Value gradient,
                           llvm::StringRef subject);

/// The optimizer of the updates that stand for a function's weight gradients
/// until the step is partitioned. The planner finds gradients by their updates.
inline constexpr llvm::StringLiteral kExportOptimizer = "export";

/// True for a gradient whose collective takes less time than its latency.
bool isSmallGradient(mlir::Type type);

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_FUNCTION_H
