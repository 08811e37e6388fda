//===- MixedSamples.cpp - A batch that is really time ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Objects if the dimension that was taken for the batch holds no samples.
//
// The importer takes the first dynamic dimension of an input for the batch. In
// a model of a single recording, such as a GRU over [time, 1, features], that
// dimension is time. The model still imports, but training would feed it
// shuffled samples as its time steps. The sign of this is a layer that combines
// neighbouring elements along the supposed batch. In a graph network it is the
// nodes, and the sign is a look-up of rows by the numbers in another input.
//
// Such a layer mixes nothing if its operand is the same for all samples. For
// example, timm's csatv2 has an attention along the batch, but it reads a layer
// norm over one channel, whose result is its bias.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Factors.h"
#include "dialects/NN/IR/Signature.h"
#include "dialects/NN/Import/Importer.h"
#include "dialects/Partita/LayerName.h"

using namespace llvm;
using namespace mlir;

namespace partita::nn::importer {

/// True if the operation that reads `operand` is a recurrence, a sliding window
/// or an attention along dimension `dim` of that operand.
static bool runsAlong(OpOperand &operand, int dim) {
  Operation *op = operand.getOwner();
  if (auto recurrent = dyn_cast<RecurrentOp>(op))
    return operand.get() == recurrent.getX() && dim == 1;
  if (!isa<ConvOp, ConvInputGradOp, MaxPoolOp, AvgPoolOp, MatmulOp>(op))
    return false;
  const IterationSpace space = cast<PartitionableOp>(op).getIterationSpace();
  const DimMap &map = space.operands[operand.getOperandNumber()][dim];
  if (auto product = dyn_cast<MatmulOp>(op))
    return product.getA().getDefiningOp<SoftmaxOp>() && map.dim >= 0 &&
           space.dims[map.dim].kind == DimKind::reduction;
  return map.kind != DimMap::direct && map.extent > 1;
}

/// True if the elements of `indices` are those of an input, in any order.
static bool areGivenByData(Value indices) {
  while (Operation *op = indices.getDefiningOp()) {
    if (!isa<ReshapeOp, TransposeOp, SliceOp, BroadcastOp, CastOp, GatherOp,
             ConcatOp>(op))
      return false;
    indices = op->getOperand(0);
  }
  return true;
}

/// True if the data choose among the samples of `operand`, as the edges of a
/// graph do among its nodes. Indices that the model computes, such as those
/// that sort a batch by length, may keep the samples apart.
static bool isLookedUp(OpOperand &operand, const Factor &batch) {
  auto gather = dyn_cast<GatherOp>(operand.getOwner());
  return gather && operand.get() == gather.getTable() &&
         batch.dim == int(gather.getAxis()) &&
         areGivenByData(gather.getIndices());
}

/// True if `op` is x - mean(x) with means of single elements, and thus 0.
static bool subtractsItself(Operation *op) {
  auto difference = dyn_cast<SubOp>(op);
  if (!difference)
    return false;
  Value mean = difference.getB();
  if (shapeOf(mean) != shapeOf(difference.getA()))
    return false;
  while (mean != difference.getA()) {
    Operation *source = mean.getDefiningOp();
    auto reduce = dyn_cast_or_null<ReduceOp>(source);
    const bool keepsElements = reduce && reduce.getScale().isExactlyValue(1) &&
                               tensorType(reduce.getX()).getNumElements() ==
                                   tensorType(mean).getNumElements();
    if (!keepsElements && !isa_and_nonnull<ReshapeOp>(source))
      return false;
    mean = source->getOperand(0);
  }
  return true;
}

static Operation *findLayerAlongBatch(func::FuncOp function) {
  const BatchFactors batches(function);
  llvm::DenseSet<Value> ofData(function.args_begin(), function.args_end());
  for (Operation &op : function.front()) {
    if (subtractsItself(&op))
      continue;
    for (OpOperand &operand : op.getOpOperands()) {
      if (!ofData.contains(operand.get()))
        continue;
      ofData.insert(op.result_begin(), op.result_end());
      if (const std::optional<Factor> batch = batches.of(operand.get());
          batch &&
          (runsAlong(operand, batch->dim) || isLookedUp(operand, *batch)))
        return &op;
    }
  }
  return nullptr;
}

void Importer::checkBatchHoldsSamples() {
  // A model that computes its own loss is trusted to treat the batch as its
  // author intends.
  const bool hasOwnLoss = any_of(resultsOf(function), [](Value result) {
    return shapeOf(result).empty();
  });
  if (data.batch < 2 || data.tracedBatch == 1 || hasOwnLoss)
    return;
  Operation *layer = findLayerAlongBatch(function);
  if (!layer)
    return;
  std::vector<std::string> flags;
  std::string advice;
  for (const DataInput &input : data.inputs) {
    // Each sample has its own edges.
    if (input.value || input.type.getRank() == 0 ||
        (!input.batchAxis && !isa<GatherOp>(layer)))
      continue;
    SmallVector<int64_t> shape(input.type.getShape());
    if (input.batchAxis)
      shape[*input.batchAxis] =
          data.tracedBatch > 0 ? data.tracedBatch : kExampleSize;
    const std::string value = input.proto->name() + "=Nx" + shapeText(shape);
    flags.insert(flags.end(), {"--shape", value});
    advice += " --shape " + quote(value);
  }
  report.exampleSizes = flags;
  report.objections.push_back(
      "layer " + quote(LayerName::of(layer->getLoc()).name) +
      (isa<GatherOp>(layer)
           ? " looks up rows along the dimension that is taken for the batch, "
             "so it would mix shuffled samples; if that dimension holds the "
             "nodes of a graph, give the sizes of one graph as in"
           : " runs along the dimension that is taken for the batch, so "
             "shuffled samples would be its steps; if that dimension is time, "
             "give the length of your samples as in") +
      advice);
}

} // namespace partita::nn::importer
