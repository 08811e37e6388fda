//===- SplitProjections.cpp - Fused projections as separate matmuls -------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The columns of a fused projection are [part, head, feature]. A contiguous
// shard of them holds whole parts, while attention needs the same heads of
// every part.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Adapters.h"
#include "dialects/NN/IR/Factors.h"
#include "dialects/NN/IR/NNOps.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Simplify/KeptLayers.h"
#include "passes/Simplify/Passes.h"
#include "passes/Simplify/Rewrites.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_SPLITPROJECTIONS
#include "passes/Simplify/Passes.h.inc"
} // namespace partita

namespace {

/// A variable that an operation reads and nothing else does.
struct Weight {
  ReadOp read;
  /// Its dimension of output features.
  int dim = 0;
};

struct Linear {
  MatmulOp matmul;
  Weight weight;
};

/// A matmul, an optional adapter and bias, reshapes and transposes, and one
/// slice per part.
struct Projection {
  Linear base;
  std::optional<Linear> adapter;
  Weight bias;
  SmallVector<Operation *> chain;
  /// The dimension that holds the parts in each result of `chain`.
  SmallVector<int> partDims;
  SmallVector<SliceOp> slices;
};

std::optional<Weight> weightOf(Value value, int dim) {
  auto read = value.getDefiningOp<ReadOp>();
  if (!read || !value.hasOneUse() ||
      llvm::count_if(read->getBlock()->getOps<ReadOp>(), [&](ReadOp other) {
        return other.getVariableAttr() == read.getVariableAttr();
      }) > 1)
    return std::nullopt;
  // A file has the transpose only of a matrix that keeps its last dimension.
  auto variable = SymbolTable::lookupNearestSymbolFrom<VariableOp>(
      read, read.getVariableAttr());
  auto file = dyn_cast<FileAttr>(variable.getInitial());
  if (file && file.getTransposed() && dim != 0)
    return std::nullopt;
  return Weight{read, dim};
}

std::optional<Linear> linearOf(MatmulOp matmul) {
  if (shapeOf(matmul.getB()).size() != 2 || matmul.getBias())
    return std::nullopt;
  std::optional<Weight> weight =
      weightOf(matmul.getB(), !matmul.getTransposeB());
  if (!weight)
    return std::nullopt;
  return Linear{matmul, *weight};
}

/// The up-projection that is added to `value`.
std::optional<Linear> adapterOf(Value value) {
  auto sum = value.hasOneUse() ? dyn_cast<AddOp>(*value.user_begin()) : AddOp();
  auto up = sum ? sum.getB().getDefiningOp<MatmulOp>() : MatmulOp();
  if (!up || up.getY() == value || !isUpProjection(up) || !up->hasOneUse() ||
      up.getType() != value.getType())
    return std::nullopt;
  return linearOf(up);
}

std::optional<Projection> match(MatmulOp matmul) {
  std::optional<Linear> base = linearOf(matmul);
  if (!base)
    return std::nullopt;
  Projection found{*base, adapterOf(matmul), {}, {}, {}, {}};
  int64_t columns = shapeOf(matmul.getY()).back();
  Value value = matmul.getY();
  if (found.adapter)
    value = value.user_begin()->getResult(0);
  SmallVector<OpOperand *> path;
  while (value.hasOneUse()) {
    OpOperand &use = *value.use_begin();
    Operation *user = use.getOwner();
    if (isa<AddOp>(user) && path.empty()) {
      Value other = user->getOperand(1 - use.getOperandNumber());
      std::optional<Weight> bias =
          shapeOf(other).equals(columns) ? weightOf(other, 0) : std::nullopt;
      if (!bias)
        return std::nullopt;
      found.bias = *bias;
    } else if (!isa<ReshapeOp, TransposeOp>(user)) {
      return std::nullopt;
    }
    path.push_back(&use);
    value = user->getResult(0);
  }
  auto parts = static_cast<int64_t>(llvm::range_size(value.getUses()));
  if (parts == 0 || columns == 0 || columns % parts != 0)
    return std::nullopt;
  std::optional<Factor> part =
      Factor{static_cast<int>(shapeOf(matmul.getY()).size()) - 1, 1, parts,
             columns / parts};
  for (OpOperand *use : path) {
    if (!(part = followFactor(*use, *part)) || part->outer != 1)
      return std::nullopt;
    found.chain.push_back(use->getOwner());
    found.partDims.push_back(part->dim);
  }
  SmallVector<int64_t> sizes(shapeOf(value));
  sizes[part->dim] = part->inner;
  found.slices.resize(parts);
  for (Operation *user : value.getUsers()) {
    auto slice = dyn_cast<SliceOp>(user);
    if (!slice || !slice.getSizes().equals(sizes) ||
        slice.getStarts()[part->dim] % part->inner != 0 ||
        llvm::any_of(slice.getSteps(), [](int64_t step) { return step != 1; }))
      return std::nullopt;
    found.slices[slice.getStarts()[part->dim] / part->inner] = slice;
  }
  if (llvm::is_contained(found.slices, SliceOp()))
    return std::nullopt;
  return found;
}

void addPartDimension(Weight weight, int64_t parts) {
  auto variable = SymbolTable::lookupNearestSymbolFrom<VariableOp>(
      weight.read, weight.read.getVariableAttr());
  SmallVector<int64_t> shape(variable.getTensorType().getShape());
  variable->setAttr(kSavedShapeAttr,
                    DenseI64ArrayAttr::get(variable.getContext(), shape));
  shape[weight.dim] /= parts;
  shape.insert(shape.begin() + weight.dim, parts);
  RankedTensorType type = variable.getTensorType().clone(shape);
  variable.setType(type);
  if (auto dense = dyn_cast<DenseElementsAttr>(variable.getInitial()))
    variable.setInitialAttr(dense.reshape(type));
  weight.read->getResult(0).setType(type);
}

Value partOf(OpBuilder &builder, Location loc, Weight weight, int64_t part) {
  Value all = weight.read.getValue();
  SmallVector<int64_t> sizes(shapeOf(all)), starts(sizes.size(), 0),
      steps(sizes.size(), 1);
  sizes[weight.dim] = 1;
  starts[weight.dim] = part;
  return simplify::reshaped(
      builder, loc, builder.create<SliceOp>(loc, all, starts, sizes, steps),
      withoutAxes(sizes, weight.dim));
}

Value partOf(OpBuilder &builder, Linear linear, int64_t part) {
  MatmulOp matmul = linear.matmul;
  return builder.create<MatmulOp>(
      matmul.getLoc(), matmul.getA(),
      partOf(builder, matmul.getLoc(), linear.weight, part),
      matmul.getTransposeA(), linear.weight.dim == 0, matmul.getAlpha());
}

void split(Projection &projection) {
  auto parts = static_cast<int64_t>(projection.slices.size());
  addPartDimension(projection.base.weight, parts);
  if (projection.adapter)
    addPartDimension(projection.adapter->weight, parts);
  if (projection.bias.read)
    addPartDimension(projection.bias, parts);
  for (auto [part, slice] : llvm::enumerate(projection.slices)) {
    OpBuilder builder(slice);
    Value value = partOf(builder, projection.base, part);
    if (projection.adapter) {
      Value update = partOf(builder, *projection.adapter, part);
      value = builder.create<AddOp>(update.getLoc(), value, update);
    }
    for (auto [op, dim] : llvm::zip(projection.chain, projection.partDims)) {
      Location loc = op->getLoc();
      SmallVector<int64_t> shape(shapeOf(op->getResult(0)));
      shape[dim] /= parts;
      if (isa<AddOp>(op))
        value = builder.create<AddOp>(
            loc, value, partOf(builder, loc, projection.bias, part));
      else if (auto transpose = dyn_cast<TransposeOp>(op))
        value =
            builder.create<TransposeOp>(loc, value, transpose.getPermutation());
      else
        value = simplify::reshaped(builder, loc, value, shape);
    }
    slice.replaceAllUsesWith(value);
  }
}

struct SplitProjectionsPass
    : partita::impl::SplitProjectionsBase<SplitProjectionsPass> {
  void runOnOperation() override {
    ModuleOp module = getOperation();
    if (failed(verifyFunctions(module)))
      return signalPassFailure();
    std::vector<Projection> projections;
    if (auto forward = module.lookupSymbol<func::FuncOp>("forward"))
      for (auto matmul : forward.getOps<MatmulOp>())
        if (std::optional<Projection> found = match(matmul);
            found && !simplify::isKept(matmul) &&
            llvm::none_of(found->chain, simplify::isKept) &&
            llvm::none_of(found->slices, simplify::isKept))
          projections.push_back(std::move(*found));
    llvm::for_each(projections, split);
    if (!projections.empty())
      simplify::finishRewrite(module, getArgument());
  }
};

} // namespace
