//===- StandardizeLayers.cpp - One form for norms and softmax -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "mlir/Dialect/Utils/IndexingUtils.h"
#include "mlir/IR/ImplicitLocOpBuilder.h"
#include "passes/Simplify/KeptLayers.h"
#include "passes/Simplify/LayerPatterns.h"
#include "passes/Simplify/NormFormula.h"
#include "passes/Simplify/Passes.h"
#include "passes/Simplify/Rewrites.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_STANDARDIZELAYERS
#include "passes/Simplify/Passes.h.inc"
} // namespace partita

namespace {

Value beforeBroadcasts(Value value) {
  while (value && value.getDefiningOp<BroadcastOp>())
    value = value.getDefiningOp()->getOperand(0);
  return value;
}

/// Returns the shape of `x` with a 1 for `axis`.
SmallVector<int64_t> shapeOfSums(Value x, int64_t axis) {
  SmallVector<int64_t> shape(shapeOf(x));
  shape[axis] = 1;
  return shape;
}

/// Returns the softmax that `division` computes, or null.
Value rebuildSoftmax(DivOp division) {
  auto exp = division.getA().getDefiningOp<ExpOp>();
  Value sums = beforeBroadcasts(division.getB());
  auto sum = simplify::withoutReshapes(sums).getDefiningOp<ReduceOp>();
  if (!exp || !sum || sum.getX() != exp.getY() ||
      sum.getKind() != ReduceKind::sum || sum.getAxes().size() != 1 ||
      !sum.getScale().isExactlyValue(1) ||
      division.getType() != exp.getType() ||
      !llvm::equal(shapeOf(sums), shapeOfSums(exp, sum.getAxes()[0])))
    return {};
  // A number that is subtracted from a whole row changes nothing.
  Value x = exp.getX();
  if (auto shifted = x.getDefiningOp<SubOp>();
      shifted && shifted.getA().getType() == x.getType() &&
      shapeOf(beforeBroadcasts(shifted.getB())) == shapeOf(sums))
    x = shifted.getA();
  return OpBuilder(division).create<SoftmaxOp>(division.getLoc(), x,
                                               sum.getAxes()[0]);
}

class NormBuilder {
public:
  explicit NormBuilder(const simplify::NormFormula &norm)
      : norm(norm), b(norm.y.getLoc(), norm.y.getDefiningOp()),
        gamma(beforeBroadcasts(norm.gamma)), beta(beforeBroadcasts(norm.beta)) {
  }

  Value layerNorm() { return affine(standardized(norm.x, norm.axes[0])); }

  /// Rebuilds a batch norm of [1, rows, width, 1] as a layer norm of the tensor
  /// that was reshaped so. Returns null for others.
  Value rowNorm() {
    Value x = simplify::withoutReshapes(norm.x);
    ArrayRef<int64_t> shape = shapeOf(norm.x);
    if (norm.axes != ArrayRef<int64_t>({0, 2, 3}) || shape.size() != 4 ||
        shape[0] != 1 || shape[3] != 1 || shape[2] != shapeOf(x).back())
      return {};
    return affine(reshape(standardized(x, tensorType(x).getRank() - 1), shape));
  }

  /// Rebuilds a norm of [n, positions..., groups, group size] or of [n,
  /// positions..., channels] with the channels first. Returns null for others.
  Value groupNorm() {
    ArrayRef<int64_t> shape = shapeOf(norm.x);
    auto rank = static_cast<int64_t>(shape.size());
    int64_t groups = rank - (norm.axes.back() == rank - 1 ? 2 : 1);
    if (norm.rms || groups < 2 ||
        !llvm::equal(norm.axes, withoutAxes(llvm::to_vector(llvm::seq(rank)),
                                            {0, groups})))
      return {};
    ArrayRef<int64_t> channels = shape.drop_front(groups);
    SmallVector<int64_t> image(shape.take_front(groups)), column(groups, 1);
    image.push_back(column[0] = ShapedType::getNumElements(channels));
    for (Value vector : {gamma, beta})
      if (vector && (shapeOf(vector).take_back(channels.size()) != channels ||
                     tensorType(vector).getNumElements() != column[0]))
        return {};
    for (Value *vector : {&gamma, &beta})
      if (*vector)
        *vector = reshape(*vector, column);

    auto order = llvm::to_vector(llvm::seq(groups + 1));
    std::rotate(order.begin() + 1, order.end() - 1, order.end());
    Value x =
        simplify::transposed(b, b.getLoc(), reshape(norm.x, image), order);
    RankedTensorType type = tensorType(x);
    int64_t size = type.getNumElements() / shape[0] / shape[groups];
    Value y =
        b.create<ReshapeOp>(type.clone({shape[0], shape[groups], size}), x);
    y = affine(b.create<ReshapeOp>(type, standardized(y, /*axis=*/2)));
    return reshape(
        simplify::transposed(b, b.getLoc(), y, invertPermutationVector(order)),
        shape);
  }

private:
  Value reshape(Value x, ArrayRef<int64_t> shape) {
    return simplify::reshaped(b, b.getLoc(), x, shape);
  }

  Value standardized(Value x, int64_t axis) {
    auto mean = [&](Value terms) {
      return reshape(b.create<ReduceOp>(ReduceKind::sum, terms, ArrayRef(axis),
                                        1.0 / double(shapeOf(x)[axis])),
                     shapeOfSums(x, axis));
    };
    if (!norm.rms)
      x = b.create<SubOp>(x, mean(x));
    Value eps = scalarConstant(b, b.getLoc(), b.getF32Type(), norm.eps);
    Value variance = b.create<AddOp>(mean(b.create<MulOp>(x, x)), eps);
    return b.create<DivOp>(x, b.create<SqrtOp>(variance));
  }

  Value affine(Value y) {
    if (gamma)
      y = b.create<MulOp>(y, gamma);
    return beta ? b.create<AddOp>(y, beta) : y;
  }

  const simplify::NormFormula &norm;
  ImplicitLocOpBuilder b;
  Value gamma, beta;
};

struct StandardizeLayersPass
    : partita::impl::StandardizeLayersBase<StandardizeLayersPass> {
  void runOnOperation() override {
    ModuleOp module = getOperation();
    if (failed(verifyFunctions(module)))
      return signalPassFailure();
    bool changed = false;
    for (auto function : module.getOps<func::FuncOp>())
      changed |= standardize(function.front());
    if (changed)
      simplify::finishRewrite(module, getArgument());
    else if (module->hasAttr(kKeptLayersAttr))
      eraseDeadOperations(module);
  }

private:
  bool standardize(Block &body) {
    DenseSet<Value> data(body.args_begin(), body.args_end());
    for (Operation &op : body)
      if (llvm::any_of(op.getOperands(),
                       [&](Value x) { return data.contains(x); }))
        data.insert(op.result_begin(), op.result_end());

    bool changed = false;
    auto replace = [&](Value from, Value to) {
      if (!to || !simplify::replaceUnlessKept(from, to))
        return;
      data.insert(to);
      changed = true;
    };
    simplify::StaticValues values(getOperation());
    for (Operation *op : llvm::to_vector(llvm::make_pointer_range(body))) {
      if (auto division = dyn_cast<DivOp>(op))
        replace(division, rebuildSoftmax(division));
      std::optional<simplify::NormFormula> norm = findNorm(op, values, data);
      if (!norm || !tensorType(norm->x).getElementType().isF32())
        continue;
      if (norm->axes[0] == 0)
        replace(norm->y, NormBuilder(*norm).rowNorm());
      else if (norm->axes.size() > 1)
        replace(norm->y, NormBuilder(*norm).groupNorm());
      else if (!isa<SqrtOp>(op) || !isStandardNorm(cast<SqrtOp>(op), values))
        replace(norm->y, NormBuilder(*norm).layerNorm());
    }
    return changed;
  }
};

} // namespace
