//===- StaticValues.cpp - What is known of values before the run ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A causal mask for 8,192 positions has 67 million elements. It is followed as
// a formula in its row and column, from the ranges that it compares.
//
//===----------------------------------------------------------------------===//

#include "passes/Simplify/StaticValues.h"
#include "dialects/NN/IR/NNOps.h"
#include "passes/Simplify/StaticElements.h"
#include "llvm/ADT/SetVector.h"
#include "llvm/ADT/TypeSwitch.h"
#include <cmath>

using namespace mlir;
using namespace partita::nn;

namespace partita::simplify {
namespace {

/// How a dimension of a tensor is indexed at row i and column j of the matrix.
struct Subscript {
  enum Kind { fixed, row, column, any };
  Kind kind = fixed;
  int64_t offset = 0;
};
using Subscripts = SmallVector<Subscript, 4>;

/// A triangle, or value + perRow * i + perColumn * j.
struct Formula : Triangle {
  double perRow = 0, perColumn = 0;

  bool isRamp() const { return perRow != 0 || perColumn != 0; }
  double at(int64_t i, int64_t j) const {
    if (diagonal)
      return j <= i + *diagonal ? value : beyond;
    return value + perRow * double(i) + perColumn * double(j);
  }
};

class MatrixAnalysis {
public:
  MatrixAnalysis(const SymbolTable &symbols, int64_t rows, int64_t columns)
      : symbols(symbols), rows(rows), columns(columns) {}

  /// Returns the formula that all matrices of `value` share.
  std::optional<Formula> formulaOf(Value value) {
    Subscripts at(shapeOf(value).size(), {Subscript::any});
    at.append({{Subscript::row}, {Subscript::column}});
    return formulaOf(value, at);
  }

private:
  /// `at` is aligned with the last dimensions of `value`.
  std::optional<Formula> formulaOf(Value value, ArrayRef<Subscript> at) {
    Operation *op = value.getDefiningOp();
    ArrayRef<int64_t> shape = shapeOf(value);
    if (!op || --budget < 0 || llvm::is_contained(shape, 0))
      return std::nullopt;
    Subscripts own(at.take_back(shape.size()));
    for (auto [subscript, size] : llvm::zip(own, shape))
      if (size == 1)
        subscript = {};
    if (auto constant = dyn_cast<ConstantOp>(op);
        constant && constant.getValue().isSplat())
      return Formula{{elementsOf(value, symbols)(0)}};
    return TypeSwitch<Operation *, std::optional<Formula>>(op)
        .Case([&](BroadcastOp each) { return formulaOf(each.getX(), own); })
        .Case([&](ReshapeOp each) { return ofReshape(each, own); })
        .Case([&](TransposeOp each) {
          Subscripts from(own.size());
          for (auto [subscript, dim] : llvm::zip(own, each.getPermutation()))
            from[dim] = subscript;
          return formulaOf(each.getX(), from);
        })
        .Case([&](SliceOp each) -> std::optional<Formula> {
          if (llvm::any_of(each.getSteps(), [](int64_t s) { return s != 1; }))
            return std::nullopt;
          for (auto [subscript, start] : llvm::zip(own, each.getStarts()))
            subscript.offset += start;
          return formulaOf(each.getX(), own);
        })
        .Case([&](PointwiseOpInterface) { return ofPointwise(op, own); })
        .Default([&](Operation *) {
          ElementReader read = elementsOf(value, symbols);
          return read ? fit(read, shape, own) : std::nullopt;
        });
  }

  /// Guesses from the corners and the first row, then checks every element.
  std::optional<Formula> fit(const ElementReader &read, ArrayRef<int64_t> shape,
                             ArrayRef<Subscript> at) const {
    int64_t stride = 1, perRow = 0, perColumn = 0;
    SmallVector<int64_t> matrices = {0};
    for (auto [subscript, size] :
         llvm::zip(llvm::reverse(at), llvm::reverse(shape))) {
      if (subscript.kind == Subscript::any)
        for (size_t i = 0, count = matrices.size(); i < count * (size - 1); ++i)
          matrices.push_back(matrices[i] + stride);
      else
        for (int64_t &first : matrices)
          first += subscript.offset * stride;
      perRow += subscript.kind == Subscript::row ? stride : 0;
      perColumn += subscript.kind == Subscript::column ? stride : 0;
      stride *= size;
    }
    int64_t height = perRow ? rows : 1, width = perColumn ? columns : 1;
    auto element = [&](int64_t i, int64_t j, size_t matrix = 0) {
      return read(matrices[matrix] + i * perRow + j * perColumn);
    };
    auto fits = [&](const Formula &guess) {
      for (size_t matrix = 0; matrix < matrices.size(); ++matrix)
        for (int64_t i = 0; i < height; ++i)
          for (int64_t j = 0; j < width; ++j)
            if (element(i, j, matrix) != guess.at(i, j))
              return false;
      return true;
    };
    double first = element(0, 0);
    Formula ramp{{first},
                 height > 1 ? element(1, 0) - first : 0,
                 width > 1 ? element(0, 1) - first : 0};
    int64_t visible = 1;
    while (visible < width && element(0, visible) == first)
      ++visible;
    Formula triangle{{first, visible - 1, element(0, width - 1)}};
    if (fits(Formula{{first}}))
      return Formula{{first}};
    if (fits(ramp))
      return ramp;
    return height == rows && width == columns && fits(triangle)
               ? std::optional(triangle)
               : std::nullopt;
  }

  /// Of one that adds and removes dimensions of size 1.
  std::optional<Formula> ofReshape(ReshapeOp op, ArrayRef<Subscript> at) {
    ArrayRef<int64_t> from = shapeOf(op.getX()), to = shapeOf(op.getY());
    Subscripts before(from.size());
    size_t next = 0;
    for (auto [subscript, size] : llvm::zip(before, from)) {
      while (size != 1 && next < to.size() && to[next] == 1)
        ++next;
      if (size != 1 && (next == to.size() || to[next] != size))
        return std::nullopt;
      if (size != 1)
        subscript = at[next++];
    }
    return formulaOf(op.getX(), before);
  }

  std::optional<Formula> ofPointwise(Operation *op, ArrayRef<Subscript> at) {
    SmallVector<Formula, 3> operands;
    std::optional<int64_t> diagonal;
    bool hasRamp = false;
    for (Value operand : op->getOperands()) {
      std::optional<Formula> found = formulaOf(operand, at);
      if (!found ||
          (found->diagonal && diagonal && found->diagonal != diagonal))
        return std::nullopt;
      diagonal = diagonal ? diagonal : found->diagonal;
      hasRamp |= found->isRamp();
      operands.push_back(*found);
    }
    if (hasRamp)
      return diagonal ? std::nullopt : ofRamps(op, operands);
    SmallVector<double, 3> inside, beyond;
    for (const Formula &each : operands) {
      inside.push_back(each.value);
      beyond.push_back(each.diagonal ? each.beyond : each.value);
    }
    std::optional<double> value = evaluate(op, inside),
                          other = evaluate(op, beyond);
    if (!value || !other)
      return std::nullopt;
    return Formula{{*value, value == other ? std::nullopt : diagonal, *other}};
  }

  std::optional<Formula> ofRamps(Operation *op, ArrayRef<Formula> x) const {
    Type type = tensorType(op->getResult(0)).getElementType();
    auto isWhole = [](const Formula &each) {
      return llvm::all_of(ArrayRef({each.value, each.perRow, each.perColumn}),
                          [](double y) { return y == std::trunc(y); });
    };
    if (!llvm::all_of(x, isWhole))
      return std::nullopt;
    if (isa<CastOp>(op) && type.getIntOrFloatBitWidth() >= 32)
      return x[0];
    if (!isa<AddOp, SubOp, CompareOp>(op))
      return std::nullopt;
    double sign = isa<AddOp>(op) ? 1 : -1;
    Formula sum{{x[0].value + sign * x[1].value},
                x[0].perRow + sign * x[1].perRow,
                x[0].perColumn + sign * x[1].perColumn};
    auto compare = dyn_cast<CompareOp>(op);
    if (!compare)
      return sum;
    Predicate predicate = compare.getPredicate();
    if (predicate == Predicate::eq || predicate == Predicate::ne)
      return std::nullopt;
    // An inequality is monotonic, so the corners tell whether it changes.
    auto at = [&](int64_t i, int64_t j) {
      return double(holds(predicate, sum.at(i, j), 0));
    };
    double below = at(rows - 1, 0), above = at(0, columns - 1);
    if (below == above && below == at(0, 0) &&
        below == at(rows - 1, columns - 1))
      return Formula{{below}};
    if (sum.perRow != -sum.perColumn)
      return std::nullopt;
    int64_t diagonal = 1 - rows;
    while (at(0, diagonal + 1) == below)
      ++diagonal;
    return Formula{{below, diagonal, above}};
  }

  const SymbolTable &symbols;
  int64_t rows, columns;
  /// Operations to visit; a mask is made of few.
  int budget = 256;
};

} // namespace

std::optional<double> StaticValues::numberOf(Value value) {
  std::optional<Triangle> found = tensorType(value).getNumElements() == 1
                                      ? triangleOf(value, 1, 1)
                                      : std::nullopt;
  return found ? std::optional(found->value) : std::nullopt;
}

std::optional<Triangle> StaticValues::triangleOf(Value value, int64_t rows,
                                                 int64_t columns) {
  auto [known, isNew] = triangles.try_emplace({value, rows, columns});
  if (!isNew)
    return known->second;
  if (std::optional<Formula> found =
          MatrixAnalysis(symbols, rows, columns).formulaOf(value);
      found && !found->isRamp())
    known->second = *found;
  return known->second;
}

bool StaticValues::countsColumns(Value value, int64_t rows,
                                 int64_t columns) const {
  std::optional<Formula> found =
      MatrixAnalysis(symbols, rows, columns).formulaOf(value);
  return found && found->value == 0 && found->perRow == 0 &&
         found->perColumn == 1;
}

bool StaticValues::isTrained(Value value) const {
  llvm::SetVector<Value> sources;
  sources.insert(value);
  for (size_t i = 0; i < sources.size(); ++i) {
    Operation *op = sources[i].getDefiningOp();
    if (!op || isa<StopGradientOp>(op) ||
        !isa<FloatType>(tensorType(sources[i]).getElementType()))
      continue;
    if (auto read = dyn_cast<ReadOp>(op))
      if (auto variable = symbols.lookup<VariableOp>(read.getVariable());
          variable && variable.getRole() == Role::parameter)
        return true;
    sources.insert(op->operand_begin(), op->operand_end());
  }
  return false;
}

} // namespace partita::simplify
