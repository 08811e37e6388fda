//===- LaunchShape.cpp - A launch as the cost model sees it ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Operations and bytes come from the definitions in dialects/NN/Kernels.
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Cost/LaunchShape.h"
#include "dialects/NN/IR/RowAccesses.h"
#include "dialects/NN/Kernels/Terms.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Arith/IR/Arith.h"
#include "mlir/Dialect/Math/IR/Math.h"
#include "passes/Analysis/Cost/AttentionRoute.h"
#include "passes/Analysis/Cost/GpuCost.h"
#include "passes/Analysis/Cost/MeasuredTimes.h"
#include "passes/Analysis/Cost/OpCost.h"
#include "passes/Analysis/Cost/QueryShards.h"
#include "llvm/ADT/STLExtras.h"
#include <cmath>
#include <map>

using namespace mlir;

namespace partita::cost {

namespace {

constexpr double kComputeEfficiency = 1.0 / 2, kMemoryEfficiency = 2.0 / 3;

TensorShape shapeOf(Value buffer) {
  auto type = cast<MemRefType>(buffer.getType());
  TensorShape shape;
  shape.dims.assign(type.getShape().begin(), type.getShape().end());
  shape.elementBytes = (type.getElementTypeBitWidth() + 7) / 8;
  return shape;
}

const nn::KernelDefinition &kernelNamed(StringRef name) {
  if (const nn::KernelDefinition *kernel = nn::findKernel(name))
    return *kernel;
  llvm::report_fatal_error("'" + name + "' has no cost");
}

/// What of an operation's attributes decides how long it takes: integers,
/// flags and keywords. Real factors do not, nor where a part lies in the whole.
/// Whether attention has dropout or a soft cap decides which kernel runs.
std::vector<LaunchParam> paramsOf(StringRef kernel, DictionaryAttr attributes) {
  ArrayRef<StringRef> untimed = kernelNamed(kernel).untimed;
  std::vector<LaunchParam> params;
  if (!attributes)
    return params;
  for (NamedAttribute attribute : attributes) {
    StringRef name = attribute.getName();
    if (llvm::is_contained(untimed, name) || name.contains('.'))
      continue;
    LaunchParam param{name.str(), {}};
    Attribute value = attribute.getValue();
    if (auto list = dyn_cast<DenseI64ArrayAttr>(value))
      param.values.assign(list.asArrayRef().begin(), list.asArrayRef().end());
    else if (auto flag = dyn_cast<BoolAttr>(value))
      param.values.assign(flag.getValue() ? 1 : 0, 1);
    else if (isa<UnitAttr>(value) || (kernel.starts_with("nn.attention") &&
                                      (name == "ratio" || name == "softcap")))
      param.values = {1};
    else if (auto number = dyn_cast<IntegerAttr>(value))
      param.values = {number.getInt()};
    else if (auto keyword = dyn_cast<StringAttr>(value))
      param = {param.name + "." + keyword.getValue().str(), {1}};
    else
      continue;
    if (!param.values.empty())
      params.push_back(std::move(param));
  }
  llvm::sort(params, [](const LaunchParam &a, const LaunchParam &b) {
    return a.name < b.name;
  });
  return params;
}

/// How often the body of a fused kernel has each costly operation, by the name
/// of the math operation; a root or a division is slower than a sum, a
/// remainder is a division.
std::vector<LaunchParam> paramsOf(Block &body) {
  std::map<std::string, int64_t> counts;
  for (Operation &op : body) {
    StringRef name = op.getName().getStringRef();
    if (isa<arith::ConstantOp, spmd::YieldOp>(op))
      continue;
    if (isa<arith::DivFOp, arith::DivSIOp, arith::RemFOp, arith::RemSIOp>(op))
      ++counts["div"];
    else if (isa<math::AbsFOp, math::AbsIOp, math::FloorOp, math::CeilOp,
                 math::TruncOp, math::RoundEvenOp, math::CopySignOp,
                 math::FmaOp>(op))
      ++counts["simple"];
    else if (isa<math::RsqrtOp>(op))
      ++counts["div"], ++counts["sqrt"];
    else if (name.consume_front("math."))
      ++counts[name.str()];
    else
      ++counts["simple"];
  }
  std::vector<LaunchParam> params;
  for (const auto &[name, count] : counts)
    params.push_back({name, {count}});
  return params;
}

/// Adds the trips of an nn.fused_rows to `params`, and the columns that it
/// reads of each input. The inputs keep their whole shapes, since `partita
/// profile` allocates its operands by them.
void describeRows(const nn::RowAccesses &loop, ArrayRef<TensorShape> inputs,
                  std::vector<LaunchParam> &params) {
  SmallVector<int64_t> touched(inputs.size(), 0);
  for (auto [tensor, start, step] : loop.reads)
    touched[tensor] += std::max<int64_t>(step * loop.columns, 1);
  LaunchParam columnsRead{"columns", {}};
  for (auto [input, columns] : llvm::zip(inputs, touched)) {
    const auto width = int64_t(input.dim(-1));
    columnsRead.values.push_back(columns > 0 ? std::min(width, columns)
                                             : width);
  }
  if (!inputs.empty())
    params.push_back(std::move(columnsRead));
  params.push_back({"trips", {loop.rows, loop.columns}});
  if (loop.experts < loop.limit) {
    params.push_back({"experts", {loop.experts}});
    params.push_back({"limit", {loop.limit}});
  }
  llvm::sort(params, [](const LaunchParam &a, const LaunchParam &b) {
    return a.name < b.name;
  });
}

} // namespace

LaunchFeatures featuresOf(const LaunchShape &shape) {
  return kernelNamed(shape.kernel).cost.features(shape);
}

LaunchShape launchShape(StringRef kernel, ArrayRef<TensorShape> inputs,
                        ArrayRef<TensorShape> outputs,
                        std::vector<LaunchParam> params) {
  LaunchShape shape;
  shape.kernel = kernel.str();
  shape.inputs.assign(inputs.begin(), inputs.end());
  shape.outputs.assign(outputs.begin(), outputs.end());
  shape.params = std::move(params);
  const nn::KernelCost &cost = kernelNamed(kernel).cost;
  shape.operations = cost.flops(shape);
  shape.bytes = cost.bytes(shape);
  return shape;
}

LaunchShape launchShape(StringRef kernel, ArrayRef<TensorShape> inputs,
                        ArrayRef<TensorShape> outputs, DictionaryAttr params) {
  return launchShape(kernel, inputs, outputs, paramsOf(kernel, params));
}

LaunchShape launchShapeOf(spmd::LaunchOp launch) {
  return busiestShardOf(firstShardOf(launch),
                        firstQueriesOf(launch, launch.getParamsAttr()));
}

LaunchShape firstShardOf(spmd::LaunchOp launch) {
  SmallVector<TensorShape, 4> inputs, outputs;
  for (Value input : launch.getInputs())
    inputs.push_back(shapeOf(input));
  for (Value output : launch.getOutputs())
    outputs.push_back(shapeOf(output));
  // A tensor that is its own staging buffer is not copied.
  if ((launch.isPack() || launch.isUnpack()) && !inputs.empty() &&
      llvm::is_contained(launch.getOutputs(), launch.getInputs().back()))
    for (TensorShape &tensor : llvm::concat<TensorShape>(inputs, outputs))
      tensor.dims = {0};
  std::vector<LaunchParam> params =
      launch.getBody().empty()
          ? paramsOf(launch.getKernel(), launch.getParamsAttr())
          : paramsOf(launch.getBody().front());
  if (launch.getKernel() == "nn.fused_rows")
    describeRows(nn::RowAccesses(launch.getParamsAttr()), inputs, params);
  if (spmd::ReshardAttr reshard = launch.getReshardAttr();
      reshard && reshard.getKind())
    params.push_back({"kind." + stringifyEnum(*reshard.getKind()).str(), {1}});
  LaunchShape shape =
      launchShape(launch.getKernel(), inputs, outputs, std::move(params));
  // A sum is read before it is written.
  for (const nn::SumTerm &term : nn::termsOf(launch.getParamsAttr()))
    shape.bytes += shape.operand(nn::kResult - int(term.output)).bytes();
  return shape;
}

std::string textOf(const TensorShape &shape) {
  std::string text;
  for (int64_t dim : shape.dims)
    text += (text.empty() ? "" : "x") + std::to_string(dim);
  if (shape.elementBytes != 4)
    text += ":" + std::to_string(shape.elementBytes);
  return text;
}

std::optional<TensorShape> parseTensorShape(StringRef text) {
  constexpr size_t kMostDims = 16;
  TensorShape shape;
  auto [dims, bytes] = text.split(':');
  if (text.contains(':') && (bytes.getAsInteger(10, shape.elementBytes) ||
                             shape.elementBytes < 1 || shape.elementBytes > 16))
    return std::nullopt;
  if (dims.empty())
    return shape;
  SmallVector<StringRef> parts;
  dims.split(parts, 'x');
  if (parts.size() > kMostDims)
    return std::nullopt;
  for (StringRef part : parts) {
    int64_t dim;
    if (part.getAsInteger(10, dim) || dim < 0)
      return std::nullopt;
    shape.dims.push_back(dim);
  }
  return shape;
}

std::string signatureOf(const LaunchShape &shape) {
  std::string text = shape.kernel;
  for (const TensorShape &tensor : shape.inputs)
    text += " " + textOf(tensor);
  text += " ->";
  for (const TensorShape &tensor : shape.outputs)
    text += " " + textOf(tensor);
  for (const LaunchParam &param : shape.params) {
    text += " " + param.name + "=[";
    for (auto [i, value] : llvm::enumerate(param.values))
      text += (i ? "," : "") + std::to_string(value);
    text += "]";
  }
  return text;
}

StringRef tensorFactorsOf(const LaunchShape &shape) {
  if (shape.number("tf32"))
    return "tf32";
  return shape.operand(0).elementBytes == 2 && isContraction(shape.kernel)
             ? "half"
             : "";
}

double tensorSpeedup(const LaunchShape &shape, const DeviceKind &device) {
  const TensorCores &cores = device.tensorCores;
  StringRef factors = tensorFactorsOf(shape);
  // A CPU computes attention in fp32.
  if (factors.empty() || (device.type != DeviceType::cuda &&
                          StringRef(shape.kernel).starts_with("nn.attention")))
    return 1;
  return std::max(1.0, factors == "tf32" ? cores.tf32 : cores.half);
}

static LaunchShape inSinglePrecision(LaunchShape shape) {
  for (TensorShape &tensor :
       llvm::concat<TensorShape>(shape.inputs, shape.outputs))
    if (tensor.elementBytes == 2)
      tensor.elementBytes = 4;
  llvm::erase_if(shape.params,
                 [](const LaunchParam &param) { return param.name == "tf32"; });
  return launchShape(shape.kernel, shape.inputs, shape.outputs, shape.params);
}

double nominalSeconds(const LaunchShape &shape, const DeviceKind &device,
                      double speedup) {
  return std::max(shape.operations /
                      (device.flops * speedup * kComputeEfficiency),
                  shape.bytes / (device.bandwidth * kMemoryEfficiency));
}

/// The tensorSpeedup of the kernel that runs. A GPU that is no preset has
/// cuDNN's attention if it has TF32, as the oldest such GPU does.
static double actualSpeedup(const LaunchShape &shape,
                            const DeviceKind &device) {
  constexpr int kAmpere = 80;
  double speedup = tensorSpeedup(shape, device);
  if (speedup == 1 || shape.operations == 0 ||
      !StringRef(shape.kernel).starts_with("nn.attention"))
    return speedup;
  int capability = std::max(computeCapabilityOf(device),
                            device.tensorCores.tf32 > 0 ? kAmpere : 0);
  if (attentionRoute(shape, capability).obstacle.empty())
    return speedup;
  // Matmuls over tiles also move each score: see AttentionCost.cpp.
  const nn::AttentionSizes s = attentionSizesOf(shape);
  double bytesPerOperation = shape.kernel == "nn.attention"
                                 ? 16 / double(2 * s.depth + 2 * s.valueDepth)
                                 : 26 / double(6 * s.depth + 4 * s.valueDepth);
  double moving = bytesPerOperation * device.flops * kComputeEfficiency /
                  (device.bandwidth * kMemoryEfficiency);
  return std::max(1.0, 1 / (1 / speedup + moving));
}

Estimate estimateLaunch(const LaunchShape &shape, const DeviceKind &device,
                        Load load) {
  if (device.curves) {
    if (std::optional<Estimate> known = device.curves->launch(shape, load))
      return *known;
    double moving = shape.bytes / (device.bandwidth * kMemoryEfficiency);
    if (!tensorFactorsOf(shape).empty())
      if (auto plain = device.curves->launch(inSinglePrecision(shape), load))
        return {std::clamp(moving,
                           plain->seconds / actualSpeedup(shape, device),
                           plain->seconds),
                plain->relativeError, Basis::extrapolated};
  }
  const GpuEfficiency *gpu = efficiencyOf(device);
  return {gpu ? GpuCost(device, *gpu).seconds(shape)
              : nominalSeconds(shape, device, actualSpeedup(shape, device)),
          0, Basis::preset};
}

double launchSeconds(const LaunchShape &shape, const DeviceKind &device,
                     Load load) {
  return estimateLaunch(shape, device, load).seconds;
}

} // namespace partita::cost
