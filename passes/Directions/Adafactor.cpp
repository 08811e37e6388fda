//===- Adafactor.cpp - The direction of Adafactor -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// This follows torch.optim's form of Shazeer and Stern, ICML 2018. Shards stay
// where they are, and only sums over rows and columns travel.
//
//===----------------------------------------------------------------------===//

#include "passes/Directions/DirectionBuilder.h"

using namespace mlir;

namespace partita {

/// Returns the first of the dimensions before `end` that together have `size`.
/// A rewrite may have divided the rows or the columns of a matrix in two.
static int64_t firstDimOf(ArrayRef<int64_t> shape, int64_t end, int64_t size) {
  int64_t begin = end - 1;
  while (begin > 0 &&
         ShapedType::getNumElements(shape.slice(begin, end - begin)) < size)
    --begin;
  return begin;
}

/// Advances the running means of `squares`, and returns their estimate of the
/// second moment.
static Value secondMoment(DirectionBuilder &b, const Directed &directed,
                          Value squares) {
  Value count = b.scalarOf(directed, spmd::StepScalarOp::kCount);
  Value weight = b.make<nn::PowOp>(count, b.number(directed["beta2_decay"]));
  auto advance = [&](StringRef name, Value latest, ArrayRef<int64_t> shape) {
    Value old = b.readState(directed, name, latest, shape);
    Value next = b.lerp(old, latest, weight);
    b.writeState(old, next);
    return next;
  };
  ArrayRef<int64_t> saved = nn::savedShapeOf(directed.parameter);
  if (saved.size() < 2)
    return advance("variance", squares, saved);

  SmallVector<int64_t> ofRows(saved), ofColumns(saved);
  ArrayRef<int64_t> shape = nn::shapeOf(squares);
  auto end = int64_t(shape.size());
  int64_t column = firstDimOf(shape, end, std::exchange(ofRows.back(), 1));
  int64_t row =
      firstDimOf(shape, column, std::exchange(ofColumns[saved.size() - 2], 1));
  Value rows = advance("row_var", b.mean(squares, column, end), ofRows);
  Value columns = advance("col_var", b.mean(squares, row, column), ofColumns);
  Value total = b.atLeast(b.mean(rows, row, column), directed["eps1"]);
  return b.mul(b.div(rows, total), columns);
}

void buildAdafactor(DirectionBuilder &b, const Directed &directed) {
  b.setLayer("adafactor of " + nn::VariableOp(directed.parameter).getSymName());
  auto rms = [&](Value x) {
    return b.sqrt(b.mean(b.mul(x, x), 0, nn::tensorType(x).getRank()));
  };
  Value size = b.atLeast(rms(b.valueOf(directed)), directed["eps2"]);
  Value gradient = b.gradientOf(directed);
  Value moment = secondMoment(b, directed, b.mul(gradient, gradient));
  Value update = b.div(gradient, b.atLeast(b.sqrt(moment), directed["eps1"]));
  Value excess =
      b.atLeast(b.mul(rms(update), 1 / directed["clip_threshold"]), 1);
  b.storeDirection(directed, b.mul(update, b.div(size, excess)));
}

} // namespace partita
