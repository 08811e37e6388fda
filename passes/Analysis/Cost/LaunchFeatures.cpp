//===- LaunchFeatures.cpp - What the time of a launch depends on ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// One function per family of kernels.
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Cost/LaunchFeatures.h"
#include "llvm/ADT/STLExtras.h"
#include <cmath>

namespace partita::cost {

namespace {

using llvm::ArrayRef;

/// What vectors of the widest common kind hold: libraries pad channels to it.
constexpr double kBlock = 16;

double log2Of(double size) { return std::log2(std::max(size, 1.0)); }

double padded(double size) { return std::ceil(size / kBlock) * kBlock; }

double product(ArrayRef<int64_t> dims) {
  double all = 1;
  for (int64_t dim : dims)
    all *= double(dim);
  return all;
}

TensorShape at(ArrayRef<TensorShape> tensors, size_t i) {
  return i < tensors.size() ? tensors[i] : TensorShape();
}

int64_t dimOf(const TensorShape &tensor, size_t i) {
  return i < tensor.dims.size() ? tensor.dims[i] : 1;
}

/// Convolutions: x, w and y are in different places of the three passes.
LaunchFeatures ofConv(const LaunchShape &shape) {
  TensorShape x, w, y;
  if (shape.kernel == "nn.conv") {
    x = at(shape.inputs, 0), w = at(shape.inputs, 1), y = at(shape.outputs, 0);
  } else if (shape.kernel == "nn.conv_input_grad") {
    y = at(shape.inputs, 0), w = at(shape.inputs, 1), x = at(shape.outputs, 0);
  } else {
    x = at(shape.inputs, 0), y = at(shape.inputs, 1), w = at(shape.outputs, 0);
  }
  auto spatial = [](const TensorShape &tensor) {
    return tensor.dims.size() > 2
               ? product(ArrayRef<int64_t>(tensor.dims).drop_front(2))
               : 1.0;
  };
  double batch = double(dimOf(x, 0)),
         groups = double(shape.number("groups", 1));
  double in = double(dimOf(w, 1)), out = double(dimOf(w, 0)) / groups;
  double window = spatial(w), cells = spatial(y);
  double row = double(y.dims.empty() ? 1 : y.dims.back());
  double stride = product(shape.param("strides"));
  double products = 2 * batch * groups * cells * window;
  return {{1, products * in * out, products * padded(in) * padded(out),
           products * in * padded(out) * padded(row) / row, x.bytes(),
           y.bytes(), w.bytes(), batch * groups * cells / row},
          {log2Of(batch), log2Of(in), log2Of(out), log2Of(groups),
           log2Of(window), log2Of(cells / row), log2Of(row), log2Of(stride),
           log2Of(padded(in) / in), log2Of(padded(out) / out),
           log2Of(padded(row) / row)}};
}

LaunchFeatures ofMatmul(const LaunchShape &shape) {
  TensorShape a = at(shape.inputs, 0), b = at(shape.inputs, 1);
  TensorShape y = at(shape.outputs, 0);
  bool transA = shape.number("transpose_a") != 0;
  bool transB = shape.number("transpose_b") != 0;
  size_t rank = y.dims.size();
  double n = rank ? double(y.dims.back()) : 1;
  double m = rank > 1 ? double(y.dims[rank - 2]) : 1;
  size_t inner = transA ? a.dims.size() - 2 : a.dims.size() - 1;
  double k = a.dims.size() > 1 ? double(a.dims[inner]) : a.elements();
  double batch = m * n > 0 ? y.elements() / (m * n) : 0;
  // One matrix for all: the rows of the batch are rows of one product.
  if (b.elements() <= k * n && !transA) {
    m *= batch;
    batch = 1;
  }
  double products = 2 * batch * m * k * n;
  return {{1, products, 2 * batch * m * k * padded(n),
           2 * batch * padded(m) * k * padded(n), a.bytes(), b.bytes(),
           y.bytes(), batch},
          {log2Of(batch), log2Of(m), log2Of(n), log2Of(k), transA ? 1.0 : 0.0,
           transB ? 1.0 : 0.0, log2Of(padded(n) / n), log2Of(padded(m) / m)}};
}

double numberOf(const LaunchShape &shape, llvm::StringRef name) {
  return double(shape.number(name));
}

/// Loops over elements: bytes of memory, and for each element what the body
/// has.
LaunchFeatures ofFused(const LaunchShape &shape) {
  double elements = at(shape.outputs, 0).elements();
  double streams = 0, still = 0;
  for (const TensorShape &tensor : shape.inputs)
    (tensor.elements() >= elements ? streams : still) += 1;
  streams += double(shape.outputs.size());
  double others = 0;
  for (const LaunchParam &param : shape.params)
    if (param.name != "simple" && param.name != "div" && param.name != "sqrt" &&
        param.name != "exp")
      others += double(param.values.front());
  double simple = numberOf(shape, "simple"), div = numberOf(shape, "div");
  double sqrt = numberOf(shape, "sqrt"), exp = numberOf(shape, "exp");
  double row = 1;
  if (!shape.outputs.empty() && !shape.outputs.front().dims.empty())
    row = double(shape.outputs.front().dims.back());
  return {{1, shape.bytes, elements * simple, elements * (div + sqrt),
           elements * exp, elements * others, still > 0 ? elements / row : 0.0},
          {log2Of(shape.bytes), log2Of(streams), log2Of(1 + simple),
           2 * log2Of(1 + div + sqrt), 2 * log2Of(1 + exp),
           2 * log2Of(1 + others), still > 0 ? 1.0 : 0.0,
           still > 0 ? 0.5 * log2Of(row) : 0.0}};
}

/// Everything else is bound by memory, and by its rows where these are short.
LaunchFeatures ofBytes(const LaunchShape &shape) {
  TensorShape x = at(shape.inputs, 0), y = at(shape.outputs, 0);
  double elements = std::max(x.elements(), y.elements());
  double row = double(x.dims.empty() ? 1 : x.dims.back());
  double window = product(shape.param("kernel"));
  return {{1, shape.bytes, x.elements(), y.elements() * window, elements / row},
          {log2Of(shape.bytes), log2Of(elements) - log2Of(y.elements()),
           log2Of(window), log2Of(product(shape.param("strides"))),
           0.5 * log2Of(row), 0.5 * log2Of(double(dimOf(x, 0))),
           0.5 * log2Of(double(dimOf(x, 1)))}};
}

} // namespace

LaunchFeatures featuresOf(const LaunchShape &shape) {
  if (llvm::StringRef(shape.kernel).starts_with("nn.conv"))
    return ofConv(shape);
  if (shape.kernel == "nn.matmul")
    return ofMatmul(shape);
  if (shape.kernel == "nn.fused")
    return ofFused(shape);
  return ofBytes(shape);
}

} // namespace partita::cost
