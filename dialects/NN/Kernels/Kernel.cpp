//===- Kernel.cpp - The kernel registry -----------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Also the costs of everything that is not a library kernel.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Kernels/Kernel.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/Optimizers/Optimizer.h"
#include <algorithm>
#include <numeric>

using namespace mlir;

namespace partita::nn {

double volumeOf(ArrayRef<int64_t> dims) {
  return std::accumulate(dims.begin(), dims.end(), 1.0,
                         std::multiplies<double>());
}

double TensorShape::elements() const { return volumeOf(dims); }

double TensorShape::dim(int64_t i) const {
  size_t index = i < 0 ? dims.size() + i : i;
  return index < dims.size() ? double(dims[index]) : 1;
}

const TensorShape &LaunchShape::operand(int i) const {
  static const TensorShape scalar;
  ArrayRef<TensorShape> list = i < 0 ? ArrayRef(outputs) : ArrayRef(inputs);
  size_t index = i < 0 ? -1 - i : i;
  return index < list.size() ? list[index] : scalar;
}

ArrayRef<int64_t> LaunchShape::param(StringRef name) const {
  auto it = llvm::find_if(params,
                          [&](const LaunchParam &p) { return p.name == name; });
  return it == params.end() ? ArrayRef<int64_t>() : ArrayRef(it->values);
}

int64_t LaunchShape::number(StringRef name, int64_t fallback) const {
  ArrayRef<int64_t> values = param(name);
  return values.empty() ? fallback : values.front();
}

double operandBytes(const LaunchShape &shape) {
  double bytes = 0;
  for (const TensorShape &tensor : shape.inputs)
    bytes += tensor.bytes();
  for (const TensorShape &tensor : shape.outputs)
    bytes += tensor.bytes();
  return bytes;
}

LaunchFeatures memoryFeatures(const LaunchShape &shape) {
  const TensorShape &x = shape.operand(0), &y = shape.operand(kResult);
  double elements = std::max(x.elements(), y.elements());
  double row = x.dim(-1);
  double window = volumeOf(shape.param("kernel"));
  return {{1, shape.bytes, x.elements(), y.elements() * window, elements / row},
          {log2Of(shape.bytes), log2Of(elements) - log2Of(y.elements()),
           log2Of(window), log2Of(volumeOf(shape.param("strides"))),
           0.5 * log2Of(row), 0.5 * log2Of(x.dim(0)), 0.5 * log2Of(x.dim(1))}};
}

KernelCost memoryBound() {
  return {[](const LaunchShape &shape) {
    return shape.operand(kResult).elements();
  }};
}

/// Returns the share of its rows that a loop is priced for.
static double shareOfRows(const LaunchShape &shape) {
  return busiestShare(double(shape.number("experts", 1)),
                      double(shape.number("limit", 1)));
}

/// Returns how often the body of a loop runs.
static double tripsOf(const LaunchShape &shape) {
  ArrayRef<int64_t> trips = shape.param("trips");
  return trips.empty() ? shape.operand(kResult).elements()
                       : volumeOf(trips) * shareOfRows(shape);
}

/// Returns the inputs of a loop, narrowed to the columns that it reads.
static SmallVector<TensorShape, 4> partsRead(const LaunchShape &shape) {
  SmallVector<TensorShape, 4> parts = shape.inputs;
  for (auto [part, columns] : llvm::zip(parts, shape.param("columns")))
    if (!part.dims.empty())
      part.dims.back() = std::clamp<int64_t>(columns, 0, part.dims.back());
  return parts;
}

/// A loop that skips rows still reads all of its small operands.
static double loopBytes(const LaunchShape &shape) {
  const double all = volumeOf(shape.param("trips"));
  const SmallVector<TensorShape, 4> inputs = partsRead(shape);
  double bytes = 0;
  for (const TensorShape &tensor :
       llvm::concat<const TensorShape>(inputs, shape.outputs))
    bytes +=
        tensor.bytes() * (tensor.elements() >= all ? shareOfRows(shape) : 1);
  return bytes;
}

/// Loops over elements: bytes of memory, and for each element what the body
/// has.
static LaunchFeatures fusedFeatures(const LaunchShape &shape) {
  auto count = [&](StringRef name) { return double(shape.number(name)); };
  double elements = tripsOf(shape);
  double streams = 0, still = 0;
  for (const TensorShape &tensor : partsRead(shape))
    (tensor.elements() >= elements ? streams : still) += 1;
  streams += double(shape.outputs.size());
  double others = 0;
  for (const LaunchParam &param : shape.params)
    if (!llvm::is_contained<StringRef>({"simple", "div", "sqrt", "exp", "trips",
                                        "columns", "experts", "limit"},
                                       StringRef(param.name)))
      others += double(param.values.front());
  double simple = count("simple"), div = count("div");
  double sqrt = count("sqrt"), exp = count("exp");
  ArrayRef<int64_t> trips = shape.param("trips");
  double row =
      trips.empty() ? shape.operand(kResult).dim(-1) : double(trips.back());
  return {{1, shape.bytes, elements * simple, elements * (div + sqrt),
           elements * exp, elements * others, still > 0 ? elements / row : 0.0},
          {log2Of(shape.bytes), log2Of(streams), log2Of(1 + simple),
           2 * log2Of(1 + div + sqrt), 2 * log2Of(1 + exp),
           2 * log2Of(1 + others), still > 0 ? 1.0 : 0.0,
           still > 0 ? 0.5 * log2Of(row) : 0.0}};
}

/// Shards of uneven sizes are lined up by a plain exchange.
static bool exchangesRows(const LaunchShape &shape) {
  return shape.number("kind.halo_exchange") || shape.number("kind.exchange");
}

/// Such an exchange reads only the rows that it sends, and writes them to one
/// half of its staging buffer. An all-gather writes only the rank's own shard.
static double packBytes(const LaunchShape &shape) {
  if (shape.number("kind.all_gather"))
    return 2 * shape.operand(0).bytes();
  return exchangesRows(shape) ? shape.operand(kResult).bytes()
                              : operandBytes(shape);
}

/// A strip reads only its own elements, not all of the shard, and so do the
/// results of an all-gather and a reduce-scatter.
static double unpackBytes(const LaunchShape &shape) {
  bool readsOwn = exchangesRows(shape) || shape.number("kind.all_gather") ||
                  shape.number("kind.reduce_scatter");
  return readsOwn ? 2 * shape.operand(kResult).bytes() : operandBytes(shape);
}

template <typename... Ops> static SmallVector<StringRef> pointwiseNames() {
  SmallVector<StringRef> names = {
      (Ops::template hasTrait<PointwiseOpInterface::Trait>()
           ? StringRef(Ops::getOperationName())
           : StringRef())...};
  llvm::erase(names, StringRef());
  return names;
}

static llvm::StringMap<KernelDefinition> allKernels() {
  llvm::StringMap<KernelDefinition> all;
  for (const auto &family :
       {layerKernels(), expertKernels(), fusedLayerKernels(),
        groupNormKernels(), linearAttentionKernels(), recurrentKernels(),
        alignmentKernels(), tensorKernels()})
    for (const KernelDefinition &kernel : family)
      all[kernel.name] = kernel;
  auto add = [&](ArrayRef<StringRef> names, const KernelCost &cost,
                 bool inPlace = false) {
    for (StringRef name : names) {
      auto &entry = *all.try_emplace(name).first;
      entry.second = {entry.first(), {{}, {}, 0, 0, inPlace}, cost};
    }
  };
  // Generated loops.
  add({"nn.fused"}, {tripsOf, fusedFeatures}, /*inPlace=*/true);
  add({"nn.fused_rows"}, {tripsOf, fusedFeatures, loopBytes}, /*inPlace=*/true);
  add({"downcast"}, memoryBound());
  for (const Optimizer &optimizer : optimizers())
    add({"nn." + optimizer.name.str()}, memoryBound(), /*inPlace=*/true);
  // Operations that become generated loops or copies before they are launched.
  add(pointwiseNames<
#define GET_OP_LIST
#include "dialects/NN/IR/NNOps.cpp.inc"
          >(),
      memoryBound());
  add({"nn.assign", "nn.batch_norm", "nn.broadcast", "nn.constant",
       "nn.dropout", "nn.group_norm", "nn.update", "spmd.load_shard",
       "spmd.step_scalar", "spmd.store_direction"},
      memoryBound());
  // The local copies of a reshard.
  add({"spmd.slice"}, memoryBound());
  add({"spmd.pack"}, {memoryBound().flops, memoryFeatures, packBytes});
  add({"spmd.unpack"}, {memoryBound().flops, memoryFeatures, unpackBytes});
  // Declarations and views.
  auto zero = [](const LaunchShape &) { return 0.0; };
  add({"nn.assume", "nn.custom_gradient", "nn.incoming_gradient",
       "nn.is_training", "nn.read", "nn.reshape", "nn.stop_gradient",
       "nn.variable", "nn.yield"},
      {zero, memoryFeatures, zero});
  return all;
}

const KernelDefinition *findKernel(StringRef name) {
  static const llvm::StringMap<KernelDefinition> all = allKernels();
  auto it = all.find(name);
  return it == all.end() ? nullptr : &it->second;
}

bool mayRunInPlace(StringRef name) {
  const KernelDefinition *kernel = findKernel(name);
  return kernel && kernel->operands.inPlace;
}

} // namespace partita::nn
