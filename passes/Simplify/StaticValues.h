//===- StaticValues.h - What is known of values before the run --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SIMPLIFY_STATICVALUES_H
#define PARTITA_PASSES_SIMPLIFY_STATICVALUES_H

#include "mlir/IR/BuiltinOps.h"
#include "mlir/IR/SymbolTable.h"
#include <optional>

namespace partita::simplify {

/// A matrix whose element (i, j) is `value`, except that with a `diagonal` it
/// is `beyond` where j > i + diagonal. Booleans are 0 and 1.
struct Triangle {
  double value = 0;
  std::optional<int64_t> diagonal = std::nullopt;
  double beyond = 0;
};

/// Looks into constants and constant variables, and into what is computed from
/// them, without making the tensors.
class StaticValues {
public:
  explicit StaticValues(mlir::ModuleOp module) : symbols(module) {}

  /// The one number of a tensor of one element.
  std::optional<double> numberOf(mlir::Value value);

  /// What every matrix of `value`, broadcast to `rows` and `columns`, is.
  std::optional<Triangle> triangleOf(mlir::Value value, int64_t rows,
                                     int64_t columns);

  /// Whether `value`, broadcast to `rows` and `columns`, is j in column j.
  bool countsColumns(mlir::Value value, int64_t rows, int64_t columns) const;

  /// Whether a gradient may flow from `value` to a parameter.
  bool isTrained(mlir::Value value) const;

private:
  mlir::SymbolTable symbols;
  llvm::DenseMap<std::tuple<mlir::Value, int64_t, int64_t>,
                 std::optional<Triangle>>
      triangles;
};

} // namespace partita::simplify

#endif // PARTITA_PASSES_SIMPLIFY_STATICVALUES_H
