//===- GpuCost.cpp - Launches on GPU presets ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// docs/reference/gpu-presets.md has the formulas and the sources of the
// figures.
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Cost/GpuCost.h"
#include "runtime/kernels/Limits.h"
#include "llvm/ADT/STLExtras.h"
#include <cmath>

using llvm::StringRef;
using partita::nn::kResult;

namespace partita::cost {

namespace {

/// The rate of kernels that reduce rows, over that of streaming kernels.
constexpr double kRowShare = 0.85;
/// Libraries split deeper sums, so multiprocessors idle for no longer.
constexpr double kDeepestTile = 4096;
/// The rate of tensor cores on rows that are no multiple of 16 bytes.
constexpr double kUnalignedShare = 0.71;
/// On rows of an odd number of 16-bit elements, cuBLASLt takes a kernel for
/// Turing. That cannot use the matrix instructions of Hopper and of the B200,
/// where it reaches this share.
constexpr double kTuringKernelShare = 1 / 7.5;

bool isConv(StringRef kernel) { return kernel.starts_with("nn.conv"); }
bool isAttention(StringRef kernel) {
  return kernel.starts_with("nn.attention");
}

bool reducesRows(StringRef kernel) {
  return kernel.contains("norm") || kernel.contains("softmax") ||
         kernel.contains("cross_entropy") ||
         llvm::is_contained({"nn.reduce", "nn.variance", "nn.group_mean"},
                            kernel);
}

/// The filter of a convolution, or its gradient.
const TensorShape &filterOf(const LaunchShape &shape) {
  return shape.operand(shape.kernel == "nn.conv_filter_grad" ? kResult : 1);
}

/// cuDNN has direct kernels for these, which know neither tiles nor tensor
/// cores.
bool isDepthwise(const LaunchShape &shape) {
  return shape.number("groups", 1) > 1 && filterOf(shape).dim(1) == 1;
}

/// Returns how many kernels the runtime launches for an operation of its own.
double launchesOf(const LaunchShape &shape) {
  StringRef kernel = shape.kernel;
  if (kernel == "nn.max_pool_grad" || kernel == "nn.causal_conv_filter_grad")
    return 2;
  if (kernel == "nn.layer_norm_grad")
    return llvm::any_of(
               shape.outputs,
               [](const TensorShape &each) { return each.dims.size() == 1; })
               ? 2
               : 1;
  if (!llvm::is_contained({"nn.reduce", "nn.variance", "nn.normalize_sums",
                           "nn.group_mean", "nn.group_norm_sums"},
                          kernel))
    return 1;
  // Long sums with few results are cut into parts, which a second kernel adds
  // up. This follows runtime/kernels/cuda/Reduction.cpp roughly.
  constexpr double kOutputsOfBlock = 128, kTermsOfTwoParts = 32768,
                   kMostOutputs = 4096;
  const double outputs = shape.operand(kResult).elements();
  const bool hasParts =
      outputs <= kMostOutputs &&
      shape.operand(0).elements() * std::min(1.0, kOutputsOfBlock / outputs) >=
          kTermsOfTwoParts;
  return (hasParts ? 2 : 1) + (kernel == "nn.group_norm_sums"   ? 2
                               : shape.number("group_size") > 1 ? 1
                                                                : 0);
}

/// Returns the instructions of a pool, which outlast its bytes where windows
/// overlap. They were counted in an H100's machine code, for a window of 3 x 3.
double poolInstructions(const LaunchShape &shape) {
  StringRef kernel = shape.kernel;
  if (!kernel.contains("_pool"))
    return 0;
  const auto [windows, ofTap] = kernel == "nn.max_pool_grad" ? std::pair(1, 28)
                                : kernel == "nn.avg_pool_grad"
                                    ? std::pair(0, 14)
                                    : std::pair(kResult, 10);
  return ofTap * shape.operand(windows).elements() *
         nn::volumeOf(shape.param("kernel"));
}

} // namespace

double GpuCost::streamSeconds(double bytes) const {
  return bytes / (device.bandwidth * gpu.streaming);
}

double GpuCost::rowSeconds(double bytes) const {
  return streamSeconds(bytes) / kRowShare;
}

//===----------------------------------------------------------------------===//
// Matmuls and convolutions
//===----------------------------------------------------------------------===//

double GpuCost::productSeconds(const Product &product,
                               ProductCurve curve) const {
  double results =
      product.batch * (product.m + curve.edge) * (product.n + curve.edge);
  double operations =
      2 * (results * product.k +
           curve.idle * curve.idle * std::min(product.k, kDeepestTile));
  // Computing hides most of the memory's time, unless both are about as long.
  return kLaunch +
         std::hypot(operations / curve.rate, streamSeconds(product.bytes));
}

ProductCurve GpuCost::matmulCurve(const LaunchShape &shape) const {
  double speedup = tensorSpeedup(shape, device);
  ProductCurve curve =
      speedup > 1 && gpu.tensorMatmul.rate > 0 ? gpu.tensorMatmul : gpu.matmul;
  curve.rate *= speedup * device.flops;
  return curve;
}

ProductCurve GpuCost::convCurve(const LaunchShape &shape) const {
  double speedup = tensorSpeedup(shape, device);
  ProductCurve curve =
      speedup > 1 && gpu.tensorConv.rate > 0 ? gpu.tensorConv : gpu.conv;
  curve.rate *= speedup * device.flops;
  return curve;
}

double GpuCost::matmulSeconds(const LaunchShape &shape) const {
  const TensorShape &a = shape.operand(0), &b = shape.operand(1);
  const TensorShape &y = shape.operand(kResult);
  Product product{y.elements() / (y.dim(-2) * y.dim(-1)), y.dim(-2), y.dim(-1),
                  shape.operations / (2 * y.elements()), shape.bytes};
  // With one right matrix, the rows of the batch are rows of one matmul.
  if (b.elements() <= product.k * product.n && !shape.number("transpose_a"))
    product.m *= std::exchange(product.batch, 1);
  ProductCurve curve = matmulCurve(shape);
  auto isAligned = [](const TensorShape &matrix) {
    return int64_t(matrix.dim(-1)) * matrix.elementBytes % 16 == 0;
  };
  auto isOdd = [](const TensorShape &matrix) {
    return int64_t(matrix.dim(-1)) % 2 != 0;
  };
  // GeForce cards of compute capability 12 have no such instructions to lose.
  bool takesTuringKernel = gpu.capability >= 90 && gpu.capability < 120 &&
                           a.elementBytes == 2 &&
                           (isOdd(a) || isOdd(b) || isOdd(y));
  if (tensorSpeedup(shape, device) > 1 &&
      !(isAligned(a) && isAligned(b) && isAligned(y)))
    curve.rate *= takesTuringKernel ? kTuringKernelShare : kUnalignedShare;
  return productSeconds(product, curve);
}

/// Each pass is priced as the forward pass's implicit matmul: a row for each
/// output position, and a column for each output channel of a group.
double GpuCost::convSeconds(const LaunchShape &shape) const {
  if (isDepthwise(shape))
    return kLaunch +
           std::hypot(shape.operations / (gpu.conv.rate * device.flops),
                      streamSeconds(shape.bytes));
  const TensorShape &filter = filterOf(shape);
  auto groups = double(shape.number("groups", 1));
  double channels = filter.dim(1);
  double window = filter.elements() / (filter.dim(0) * channels);
  if (tensorSpeedup(shape, device) > 1)
    channels = roundUp(channels, 8);
  return productSeconds({groups, shape.operations / (2 * filter.elements()),
                         filter.dim(0) / groups, channels * window,
                         shape.bytes},
                        convCurve(shape));
}

/// The loss head takes its rows in chunks, each of which adds to the whole
/// gradient of the weight. The logits have the type of the factors, and their
/// gradient overwrites them. The sizes are those of
/// runtime/kernels/cuda/LossHeadPlan.h, without its rounding.
double GpuCost::lossSeconds(const LaunchShape &shape) const {
  const TensorShape &x = shape.operand(0), &w = shape.operand(1);
  double depth = x.dim(-1), rows = x.elements() / depth;
  double classes = w.elements() / depth;
  auto factorBytes = double(x.elementBytes);
  double rowBytes = classes * (x.elementBytes == 2 ? 2 + 4.0 / 3 : 4);
  auto workspace = double(
      kernels::bytesOfLossChunk(kernels::kLossHeadBudget, int64_t(rowBytes)));
  double chunks = std::ceil(rows * classes * factorBytes / workspace);
  rows /= chunks;
  double logits = rows * classes, ofRows = rows * depth * factorBytes;
  double bytes = factorBytes * logits + w.bytes() + ofRows;
  ProductCurve curve = matmulCurve(shape);
  double seconds = productSeconds({1, rows, classes, depth, bytes}, curve) +
                   kLaunch + rowSeconds(2 * factorBytes * logits) +
                   productSeconds({1, rows, depth, classes, bytes}, curve);
  if (const TensorShape &dw = shape.operand(kResult - 2); dw.dims.size() == 2)
    seconds += productSeconds(
        {1, classes, depth, rows,
         factorBytes * logits + ofRows + dw.bytes() * (2 - 1 / chunks)},
        curve);
  return chunks * seconds;
}

/// Each time step is a matmul with the hidden state, and a kernel for the
/// gates.
double GpuCost::recurrentSeconds(const LaunchShape &shape) const {
  const TensorShape &w = shape.operand(0);
  double batch = shape.operand(1).dim(0), steps = shape.operand(1).dim(1);
  LaunchShape matmul = shape;
  matmul.kernel = "nn.matmul";
  return steps * (productSeconds({1, batch, w.dim(0), w.dim(1), w.bytes()},
                                 matmulCurve(matmul)) +
                  kLaunch) +
         streamSeconds(shape.bytes - steps * w.bytes());
}

//===----------------------------------------------------------------------===//
// Any launch
//===----------------------------------------------------------------------===//

double GpuCost::seconds(const LaunchShape &shape) const {
  return kernelSeconds(shape) + seconds(stagedCopiesOf(shape));
}

double GpuCost::seconds(const StagedCopies &copies) const {
  return copies.launches * kLaunch + streamSeconds(copies.bytes);
}

double GpuCost::kernelSeconds(const LaunchShape &shape) const {
  StringRef kernel = shape.kernel;
  if (shape.operations > 0) {
    if (kernel == "nn.matmul")
      return matmulSeconds(shape);
    if (kernel.starts_with("nn.routed_matmul") || kernel == "nn.sort_choices")
      return routedSeconds(shape);
    if (isConv(kernel))
      return convSeconds(shape);
    if (isAttention(kernel))
      return attentionSeconds(shape);
    if (kernel == "nn.linear_cross_entropy")
      return lossSeconds(shape);
    if (kernel.starts_with("nn.linear_attention"))
      return linearAttentionSeconds(shape);
    if (kernel.starts_with("nn.recurrent"))
      return recurrentSeconds(shape);
  }
  // A shape without results stands for a part of a launch, such as the update
  // of one parameter in a bucket.
  bool isLaunch = shape.bytes > 0 && !shape.outputs.empty();
  // The bytes of a Fourier transform include its copies on any device.
  double bytes = shape.bytes - stagedCopiesOf(shape).bytes;
  // The peak counts two operations for each instruction.
  return (isLaunch ? launchesOf(shape) * kLaunch : 0) +
         std::max(
             {shape.operations / (gpu.matmul.rate * device.flops),
              2 * poolInstructions(shape) / device.flops,
              reducesRows(kernel) ? rowSeconds(bytes) : streamSeconds(bytes)});
}

double GpuCost::leastSeconds(const LaunchShape &shape) const {
  double rate = matmulCurve(shape).rate;
  if (isConv(shape.kernel))
    rate = convCurve(shape).rate;
  if (isAttention(shape.kernel))
    rate = bestAttentionRate(shape);
  return std::max(shape.operations / rate, streamSeconds(shape.bytes));
}

} // namespace partita::cost
