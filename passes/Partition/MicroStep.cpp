//===- MicroStep.cpp - A planned function on one micro-batch --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Operations keep their splits, and means their weights: a sample counts as
// much as it does in the whole batch. Values that have a batch dimension
// without depending on the samples (masks, broadcasts) are built again at the
// smaller size where they are used.
//
//===----------------------------------------------------------------------===//

#include "passes/Partition/MicroStep.h"
#include "dialects/Dist/Interfaces/EqualOps.h"
#include "dialects/Dist/Interfaces/PartialSums.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "mlir/IR/IRMapping.h"
#include <numeric>

using namespace mlir;
using namespace partita;
using namespace partita::dist;

namespace {

/// The same shards of a dimension `times / per` as long; balanced ones where
/// that does not come out even.
DimCut scaleCut(DimCut cut, int64_t times, int64_t per) {
  bool isEven = true;
  auto scale = [&](int64_t &index) {
    isEven &= index * times % per == 0;
    index = index * times / per;
  };
  if (cut.ranges.empty())
    scale(cut.block);
  for (dist::Range &range : cut.ranges) {
    scale(range.begin);
    scale(range.end);
  }
  return isEven ? cut : DimCut{cut.axes};
}

class MicroStepBuilder {
public:
  MicroStepBuilder(func::FuncOp function, const SampleFlow &flow,
                   const ValueLayouts &layouts,
                   const std::vector<int> &batchAxes, ArrayRef<int64_t> sizes)
      : function(function), flow(flow), layouts(layouts),
        grid(gridOf(function)), builder(function),
        batch(nn::batchOf(function).value_or(0)),
        trains(function.getName() == "step"), shards{batchAxes} {
    std::vector<dist::Range> ranges;
    for (int64_t size : sizes) {
      ranges.push_back({samples, samples + size});
      samples += size;
    }
    if (ranges != rangesOf(toGrid(grid), shards, samples))
      shards.ranges = ranges;
  }

  func::FuncOp build(StringRef name) {
    auto copy = builder.cloneWithoutRegions(function);
    copy.setName(name);
    Block *body = builder.createBlock(&copy.getBody());
    for (auto [i, argument] : llvm::enumerate(function.getArguments())) {
      SampleAxis axis = flow.axisOf(argument);
      mapping.map(argument, body->addArgument(resized(argument, axis),
                                              argument.getLoc()));
      Layout layout = toLayout(grid, layouts.of(argument));
      if (axis)
        layout.dims[axis.dim] = resized(layout.dims[axis.dim], argument, axis);
      copy.setArgAttr(i, kLayoutAttr,
                      toAttr(builder.getContext(), grid, layout));
    }
    bool isLast = name != "accumulate";
    for (Operation &op : function.front().without_terminator()) {
      builder.pass = nn::passOf(&op);
      visit(&op, isLast);
    }
    builder.pass = nn::Pass::forward;
    Operation *exit = function.front().getTerminator();
    SmallVector<Value> results;
    for (Value result : exit->getOperands())
      results.push_back(trains ? totalOf(result) : rowsOf(result, {0, 1}));
    if (!isLast) {
      results.clear();
      copy.removeResAttrsAttr();
    }
    builder.create<func::ReturnOp>(exit->getLoc(), results);
    copy.setFunctionType(builder.getFunctionType(
        body->getArgumentTypes(), ValueRange(results).getTypes()));
    nn::eraseDeadOperations(copy);
    nn::hoistIntoUsersPass(*body);
    return copy;
  }

private:
  void visit(Operation *op, bool isLast) {
    const SampleAxes *axes = flow.axesOf(op);
    Operation *copy = nullptr;
    if (axes) {
      copy = copyForSamples(op, *axes);
    } else {
      auto operands = llvm::map_to_vector(
          op->getOperands(), [&](Value x) { return operandOf(op, x); });
      if (flow.of(op) == Dependence::total && !isLast)
        return;
      copy = builder.clone(*op);
      copy->setOperands(operands);
    }
    mapping.map(op->getResults(), copy->getResults());
    if (op->hasAttr(nn::kUnbiasedAttr))
      correctBias(op, copy);
    // At once, so that the term's memory is free and its bucket can leave.
    for (Value result : op->getResults())
      if (flow.of(result) == Dependence::partial && !isReducedAnyway(result) &&
          llvm::any_of(result.getUsers(), [&](Operation *user) {
            return flow.of(user) != Dependence::partial;
          }))
        totalOf(result);
  }

  Value operandOf(Operation *user, Value value) {
    return flow.of(user) == Dependence::total ? totalOf(value)
                                              : mapping.lookup(value);
  }

  //===--------------------------------------------------------------------===//
  // Sums over micro-steps
  //===--------------------------------------------------------------------===//

  static bool isReducedAnyway(Value sum) {
    return llvm::any_of(sum.getUsers(), llvm::IsaPred<nn::NormalizeGradOp>);
  }

  Value totalOf(Value value) {
    Value term = mapping.lookupOrNull(value);
    if (flow.of(value) != Dependence::partial)
      return term;
    Value &total = totals[value];
    if (total)
      return total;
    Location loc = value.getLoc();
    // Evaluation takes each micro-batch for a batch.
    if (!trains)
      return total =
                 builder.create<nn::MulOp>(loc, term, number(loc, shrinkage()));
    auto sum = builder.create<nn::AccumulateOp>(loc, term.getType(),
                                                totals.size() - 1, term);
    nn::setPass(sum, nn::passOf(value));
    Layout layout = toLayout(grid, layouts.of(value));
    if (SplitAttr split = makeSplit(builder.getContext(), grid,
                                    sum.getIterationSpace(), layout.dims))
      sum->setAttr(kSplitAttr, split);
    if (layout.isPartial() && !isReducedAnyway(value))
      sum->setAttr(kOnPartialsAttr, builder.getUnitAttr());
    return total = sum;
  }

  /// Bessel's correction of a running variance counts a micro-batch.
  void correctBias(Operation *op, Operation *copy) {
    auto variance = op->getOperand(0).getDefiningOp<nn::VarianceOp>();
    std::optional<double> factor = nn::splatValue(op->getOperands().back());
    if (!variance || !factor || flow.of(op) != Dependence::statistic)
      return;
    double weight = variance.getScale().convertToDouble();
    OpBuilder::InsertionGuard guard(builder);
    builder.setInsertionPoint(copy);
    copy->setOperand(1, number(op->getLoc(), *factor * (1 - weight) /
                                                 (1 - weight * shrinkage())));
    copy->setAttr(nn::kUnbiasedAttr,
                  builder.getF64FloatAttr(1 / (weight * shrinkage())));
  }

  //===--------------------------------------------------------------------===//
  // Operations on fewer samples
  //===--------------------------------------------------------------------===//

  Operation *copyForSamples(Operation *op, const SampleAxes &axes) {
    SmallVector<Value> operands;
    for (auto [operand, axis] : llvm::zip(op->getOperands(), axes.operands))
      operands.push_back(axis ? rowsOf(operand, axis) : operandOf(op, operand));
    Operation *copy = builder.clone(*op);
    copy->setOperands(operands);
    for (auto [result, axis] : llvm::zip(copy->getResults(), axes.results))
      result.setType(resized(result, axis));
    resizeAttributes(op, copy, axes.results.front());
    if (isa<nn::ReshapeOp>(op) && samples == 1 && shardsSamples(op, axes))
      copy->setAttr(nn::kOneSampleAttr, builder.getUnitAttr());
    if (auto grad = dyn_cast<nn::AttentionGradOp>(op);
        grad && grad.getTrainsBias() && samples == 1 && !axes.results.back())
      copy->setAttr(nn::kSharedBiasAttr, builder.getDenseI64ArrayAttr({0}));
    if (auto split = dyn_cast_or_null<SplitAttr>(copy->removeAttr(kSplitAttr)))
      if (SplitAttr smaller = splitOfCopy(split, op, copy, axes))
        copy->setAttr(kSplitAttr, smaller);
    return copy;
  }

  /// Returns the resized split, which is worked out once for equal operations.
  SplitAttr splitOfCopy(SplitAttr split, Operation *op, Operation *copy,
                        const SampleAxes &axes) {
    auto facts = EqualOps::factsOf(copy->getOperandTypes());
    facts.push_back(copy->getRawDictionaryAttrs().getAsOpaquePointer());
    auto [it, isNew] = splits.try_emplace(equalOps.firstLike(op, facts));
    auto &[knownAxes, known] = it->second;
    if (isNew || knownAxes.operands != axes.operands ||
        knownAxes.results != axes.results)
      it->second = {axes, resized(split, op, copy, axes)};
    return known;
  }

  /// True if the samples lead on both sides of a reshape, and are sharded.
  bool shardsSamples(Operation *reshape, const SampleAxes &axes) const {
    return axes.operands.front().dim == 0 && axes.results.front().dim == 0 &&
           !layouts.of(reshape->getResult(0)).getDims().front().empty();
  }

  void resizeAttributes(Operation *op, Operation *copy, SampleAxis axis) {
    RankedTensorType type = nn::tensorType(copy->getResult(0));
    if (auto slice = dyn_cast<nn::SliceOp>(copy))
      slice.setSizes(type.getShape());
    if (auto constant = dyn_cast<nn::ConstantOp>(copy))
      constant.setValueAttr(
          cast<DenseElementsAttr>(constant.getValue()).resizeSplat(type));
    // Dropout, on its own or in attention, draws by the place in the batch, and
    // a repeating mask is read by it.
    if (auto whole = op->getAttrOfType<DenseI64ArrayAttr>("global_shape");
        whole && (op->hasAttr("stream") || op->hasAttr("mask_repeats"))) {
      SmallVector<int64_t> shape(whole.asArrayRef());
      shape[axis.dim] = type.getDimSize(axis.dim);
      copy->setAttr("micro_shape", builder.getDenseI64ArrayAttr(shape));
      copy->setAttr(
          "sample_stride",
          builder.getI64IntegerAttr(
              axis.inner * ShapedType::getNumElements(
                               ArrayRef(shape).drop_front(axis.dim + 1))));
    }
    auto grad = dyn_cast<nn::NormalizeGradOp>(op);
    auto scale = op->getAttrOfType<FloatAttr>("scale");
    if (scale &&
        (grad ? flow.of(grad.getMean()) : flow.of(op)) == Dependence::statistic)
      copy->setAttr("scale", builder.getF64FloatAttr(scale.getValueAsDouble() *
                                                     shrinkage()));
  }

  /// The rows of `value` that belong to this micro-batch.
  Value rowsOf(Value value, SampleAxis axis) {
    if (flow.axisOf(value))
      return mapping.lookup(value);
    std::tuple key(value, axis.dim, axis.inner);
    if (Value known = rows.lookup(key))
      return known;
    auto result = dyn_cast<OpResult>(value);
    std::optional<SampleAxes> axes;
    if (result && (!isa<nn::DropoutMaskOp>(result.getOwner()) ||
                   isContiguous(value, axis)))
      axes = inferSampleAxes(result.getOwner(), /*isResult=*/true,
                             result.getResultNumber(), axis, batch);
    Value made = axes ? copyForSamples(result.getOwner(), *axes)
                            ->getResult(result.getResultNumber())
                      : gatherRows(value, axis);
    return rows[key] = made;
  }

  /// Of a table that was exported with a row for each sample.
  Value gatherRows(Value table, SampleAxis axis) {
    Location loc = table.getLoc();
    auto times = [&](Value x, int64_t factor) -> Value {
      return builder.create<nn::MulOp>(loc, x, number(loc, double(factor)));
    };
    int64_t count = resized(table, axis).getDimSize(axis.dim);
    auto type = RankedTensorType::get({count}, builder.getF32Type());
    Value row = builder.create<nn::IotaOp>(loc, type, count);
    if (!isContiguous(table, axis)) {
      Value outer = builder.create<nn::DivOp>(
          loc, row, number(loc, double(samples * axis.inner)));
      outer = builder.create<nn::FloorOp>(loc, outer);
      row = builder.create<nn::AddOp>(
          loc, row, times(outer, (batch - samples) * axis.inner));
    }
    Value first = builder.create<nn::FirstSampleOp>(
        loc, RankedTensorType::get({}, builder.getF32Type()));
    row = builder.create<nn::AddOp>(loc, row, times(first, axis.inner));
    // Rows of shards that have run out of samples are not used.
    row = builder.create<nn::MinOp>(
        loc, row, number(loc, double(nn::shapeOf(table)[axis.dim] - 1)));
    // A look-up would gather the numbers of the rows from all shards.
    if (table.getDefiningOp<nn::IotaOp>() && resized(table, axis) == type)
      return row;
    row =
        builder.create<nn::CastOp>(loc, type.clone(builder.getI64Type()), row);
    return builder.create<nn::GatherOp>(loc, totalOf(table), row, axis.dim, 0);
  }

  //===--------------------------------------------------------------------===//
  // Sizes
  //===--------------------------------------------------------------------===//

  double shrinkage() const { return double(batch) / double(samples); }
  Value number(Location loc, double value) {
    return nn::scalarConstant(builder, loc, builder.getF32Type(), value);
  }
  bool isContiguous(Value value, SampleAxis axis) const {
    return nn::shapeOf(value)[axis.dim] == batch * axis.inner;
  }

  RankedTensorType resized(Value value, SampleAxis axis) const {
    SmallVector<int64_t> shape(nn::shapeOf(value));
    if (axis)
      shape[axis.dim] = shape[axis.dim] / batch * samples;
    return nn::tensorType(value).clone(shape);
  }

  /// The shards of the dimension of `value` that has the samples.
  DimCut resized(const DimCut &cut, Value value, SampleAxis axis) const {
    if (cut.axes.empty())
      return cut;
    if (!isContiguous(value, axis))
      return scaleCut(cut, samples, batch);
    if (cut.axes == shards.axes)
      return scaleCut(shards, axis.inner, 1);
    bool keepsSamples = llvm::all_of(
        rangesOf(toGrid(grid), cut, batch * axis.inner),
        [&](dist::Range range) { return range.end % axis.inner == 0; });
    return {cut.axes,
            keepsSamples ? axis.inner : std::gcd(cut.block, axis.inner)};
  }

  /// Loops are matched through the tensor dimensions that they index: those of
  /// a reshape depend on the sizes.
  SplitAttr resized(SplitAttr split, Operation *op, Operation *copy,
                    const SampleAxes &axes) const {
    nn::IterationSpace from = cast<nn::PartitionableOp>(op).getIterationSpace();
    nn::IterationSpace to = cast<nn::PartitionableOp>(copy).getIterationSpace();
    SmallVector<DimCut> cuts(to.dims.size());
    llvm::SmallDenseSet<int> matched;
    auto match = [&](Value value, SampleAxis axis, const nn::TensorMap &before,
                     const nn::TensorMap &after) {
      for (auto [d, a, b] : llvm::enumerate(before, after)) {
        if (a.dim < 0 || b.dim < 0 || !cuts[b.dim].axes.empty() ||
            to.dims[b.dim].kind == nn::DimKind::whole ||
            !matched.insert(a.dim).second)
          continue;
        DimCut cut =
            scaleCut(cutOf(grid, split, from.dims[a.dim].name), a.block, 1);
        if (static_cast<int>(d) == axis.dim)
          cut = resized(cut, value, axis);
        cuts[b.dim] = scaleCut(cut, 1, b.block);
      }
    };
    for (auto each :
         llvm::zip(op->getResults(), axes.results, from.results, to.results))
      std::apply(match, each);
    for (auto each : llvm::zip(op->getOperands(), axes.operands, from.operands,
                               to.operands))
      std::apply(match, each);
    return makeSplit(op->getContext(), grid, to, cuts);
  }

  func::FuncOp function;
  const SampleFlow &flow;
  const ValueLayouts &layouts;
  GridAttr grid;
  nn::PassBuilder builder;
  int64_t batch, samples = 0;
  bool trains;
  /// Of the samples of the micro-batch.
  DimCut shards;
  IRMapping mapping;
  EqualOps equalOps;
  llvm::DenseMap<Operation *, std::pair<SampleAxes, SplitAttr>> splits;
  llvm::DenseMap<Value, Value> totals;
  llvm::DenseMap<std::tuple<Value, int, int64_t>, Value> rows;
};

} // namespace

func::FuncOp partita::buildMicroStep(func::FuncOp function, StringRef name,
                                     const SampleFlow &flow,
                                     const ValueLayouts &layouts,
                                     const std::vector<int> &batchAxes,
                                     ArrayRef<int64_t> sizes) {
  return MicroStepBuilder(function, flow, layouts, batchAxes, sizes)
      .build(name);
}
