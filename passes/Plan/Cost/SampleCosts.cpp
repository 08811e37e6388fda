//===- SampleCosts.cpp - Times of layers by their samples -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Cost/SampleCosts.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "passes/Analysis/Cost/OpCost.h"
#include "llvm/ADT/SmallVectorExtras.h"

using namespace mlir;

namespace partita::stages {

DenseMap<Value, SampleAxis> findSampleAxes(func::FuncOp step, int64_t batch) {
  DenseMap<Value, SampleAxis> axes;
  for (BlockArgument input : step.getArguments())
    if (std::optional<int> dim = nn::batchDimOf(input))
      axes[input] = {*dim, 1};
  auto spread = [&](Operation &op, bool fromResult) {
    ValueRange from =
        fromResult ? ValueRange(op.getResults()) : ValueRange(op.getOperands());
    auto first = llvm::find_if(from, [&](Value x) { return axes.contains(x); });
    if (first == from.end() || op.getNumResults() == 0)
      return false;
    std::optional<SampleAxes> found =
        inferSampleAxes(&op, fromResult, unsigned(first - from.begin()),
                        axes.lookup(*first), batch);
    if (!found)
      return false;
    for (auto [value, axis] : llvm::zip(op.getOperands(), found->operands))
      if (axis)
        axes.try_emplace(value, axis);
    for (auto [value, axis] : llvm::zip(op.getResults(), found->results))
      if (axis)
        axes.try_emplace(value, axis);
    return true;
  };
  // Masks and the first gradients have samples although they read none.
  std::vector<Operation *> open;
  for (Operation &op : step.front())
    if (!spread(op, /*fromResult=*/false) && op.getNumOperands() > 0)
      open.push_back(&op);
  for (Operation *op : llvm::reverse(open))
    spread(*op, /*fromResult=*/true);
  return axes;
}

/// Whether `value` passes between two point-wise operations in registers.
static bool staysInLoop(Value value) {
  Operation *producer = value.getDefiningOp();
  return isa_and_nonnull<nn::PointwiseOpInterface>(producer) &&
         llvm::all_of(value.getUsers(), [&](Operation *user) {
           return isa<nn::PointwiseOpInterface>(user) &&
                  nn::passOf(user) == nn::passOf(producer);
         });
}

void SampleCosts::add(Operation *op, int layer, double LayerSeconds::*pass,
                      const DenseMap<Value, SampleAxis> &axes) {
  StringRef kernel = op->getName().getStringRef();
  if (op->getNumResults() == 0 ||
      isa<nn::ReadOp, nn::ReshapeOp, nn::ConstantOp>(op))
    return;
  auto asNumber = [](auto handle) {
    return reinterpret_cast<intptr_t>(handle.getAsOpaquePointer());
  };
  std::vector<intptr_t> key = {asNumber(op->getName()),
                               asNumber(op->getPropertiesAsAttribute())};
  SmallVector<Value> values(op->getOperands());
  llvm::append_range(values, op->getResults());
  for (Value value : values)
    key.insert(key.end(), {asNumber(value.getType()), axes.lookup(value).dim,
                           staysInLoop(value)});
  auto found = known.find(key);
  if (found == known.end()) {
    if (!cost::hasCost(kernel))
      return;
    found = known.emplace(std::move(key), launches.size()).first;
    Launch &launch = launches.emplace_back();
    launch.kernel = kernel;
    launch.attributes = op->getAttrDictionary();
    for (auto [i, value] : llvm::enumerate(values))
      (i < op->getNumOperands() ? launch.inputs : launch.outputs)
          .push_back({cost::tensorShapeOf(value), axes.lookup(value).dim,
                      staysInLoop(value)});
  }
  uses.push_back({found->second, layer, pass});
}

double SampleCosts::secondsOf(const Launch &launch, int64_t samples,
                              const cost::DeviceKind &device,
                              cost::Load load) const {
  double fusedBytes = 0;
  auto scale = [&](const Tensor &tensor) {
    cost::TensorShape shape = tensor.shape;
    if (tensor.dim >= 0)
      shape.dims[tensor.dim] =
          llvm::divideCeilSigned(shape.dims[tensor.dim], batch) * samples;
    fusedBytes += tensor.isFused ? shape.bytes() : 0;
    return shape;
  };
  cost::LaunchShape shape = cost::launchShape(
      launch.kernel, llvm::map_to_vector(launch.inputs, scale),
      llvm::map_to_vector(launch.outputs, scale), launch.attributes);
  if (fusedBytes > 0) {
    shape.kernel = "nn.fused";
    shape.bytes -= fusedBytes;
  }
  return shape.bytes > 0 ? cost::launchSeconds(shape, device, load) : 0;
}

std::vector<LayerSeconds> SampleCosts::secondsOf(int layers, int64_t samples,
                                                 const cost::DeviceKind &device,
                                                 cost::Load load) const {
  auto prices = llvm::map_to_vector(launches, [&](const Launch &launch) {
    return secondsOf(launch, samples, device, load);
  });
  std::vector<LayerSeconds> seconds(layers);
  for (const Use &use : uses)
    seconds[use.layer].*use.pass += prices[use.launch];
  return seconds;
}

} // namespace partita::stages
