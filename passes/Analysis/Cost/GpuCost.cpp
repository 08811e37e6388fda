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
#include "passes/Analysis/Cost/AttentionRoute.h"
#include "runtime/kernels/cuda/RoutedTiles.h"
#include "llvm/ADT/STLExtras.h"
#include <cmath>

using llvm::StringRef;
using partita::nn::kResult;

namespace partita::cost {

namespace {

/// Seconds of a kernel that has next to nothing to do.
constexpr double kLaunch = 2.7e-6;
/// The rate of kernels that reduce rows, over that of streaming kernels.
constexpr double kRowShare = 0.85;
/// Libraries split deeper sums, so multiprocessors idle for no longer.
constexpr double kDeepestTile = 4096;
/// The rate of tensor cores on rows that are no multiple of 16 bytes.
constexpr double kUnalignedShare = 0.71;
/// The rate of Partita's own attention kernels, over that of fp32 matmuls.
constexpr double kBlockedShare = 0.5;

double roundUp(double size, double unit) {
  return std::ceil(size / unit) * unit;
}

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

/// The sizes of an attention launch that decide its time.
struct AttentionWork {
  explicit AttentionWork(const LaunchShape &shape)
      : sizes(attentionSizesOf(shape)),
        isForward(shape.kernel == "nn.attention"),
        heads(double(sizes.batch * sizes.heads)),
        queries(double(sizes.queries)), keys(double(sizes.keys)),
        depth(double(sizes.depth)), valueDepth(double(sizes.valueDepth)),
        perScore(2 *
                 (isForward ? depth + valueDepth : 3 * depth + 2 * valueDepth)),
        keysSeen(shape.operations / (heads * queries * perScore)) {}

  nn::AttentionSizes sizes;
  bool isForward;
  /// The heads of all samples together.
  double heads, queries, keys, depth, valueDepth;
  /// The operations for a score, and the mean number of scores of a query that
  /// a causal mask or a window leaves.
  double perScore, keysSeen;
};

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
  const TensorShape &filter = filterOf(shape);
  if (speedup == 1 && filter.dims.size() == 4 && filter.dim(2) == 3 &&
      filter.dim(3) == 3 && nn::volumeOf(shape.param("strides")) == 1 &&
      nn::volumeOf(shape.param("dilations")) == 1)
    curve.rate *= gpu.winograd;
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
  if (tensorSpeedup(shape, device) > 1 &&
      !(isAligned(a) && isAligned(b) && isAligned(y)))
    curve.rate *= kUnalignedShare;
  return productSeconds(product, curve);
}

/// All tiles are multiplied whatever the routing, so a shard of the experts
/// takes as long for its rows as all experts would. Around the matmuls, four
/// small kernels sort the rows and two copy them.
double GpuCost::routedSeconds(const LaunchShape &shape) const {
  bool isGrad = shape.kernel == "nn.routed_matmul_grad";
  const TensorShape &x = shape.operand(0), &chosen = shape.operand(2);
  const TensorShape &w = shape.operand(isGrad ? kResult : 1),
                    &y = shape.operand(isGrad ? 1 : kResult);
  double k = x.dim(-1), n = y.dim(-1);
  if (std::min({chosen.dim(0), chosen.dim(1), w.dim(0), k, n}) < 1)
    return kLaunch;
  kernels::RoutedTiles tiles(int64_t(chosen.dim(0)), int64_t(chosen.dim(1)),
                             int64_t(w.dim(0)), int64_t(k), int64_t(n),
                             x.elementBytes);
  auto count = double(tiles.count), rows = double(tiles.rows);
  double tileBytes = rows * (k * double(x.elementBytes) +
                             n * double(isGrad ? y.elementBytes : 4));
  double seconds = 6 * kLaunch + streamSeconds(count * tileBytes);
  ProductCurve curve = matmulCurve(shape);
  if (isGrad) {
    // Each tile reads and writes a whole matrix of the gradient.
    auto batch = double(tiles.gradientBatch);
    seconds += count / batch *
               (kLaunch + productSeconds({batch, k, n, rows,
                                          batch * (tileBytes + 8 * k * n)},
                                         curve));
  } else {
    seconds += productSeconds(
        {count, rows, n, k, count * tileBytes + w.bytes()}, curve);
  }
  return double(tiles.chunks) * seconds +
         streamSeconds(x.bytes() + y.bytes() + (isGrad ? w.bytes() : 0));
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
/// gradient of the weight. In 16 bits the logits of a chunk are computed in
/// thirds. The sizes are those of runtime/kernels/cuda/LossHeadPlan.h, without
/// its rounding.
double GpuCost::lossSeconds(const LaunchShape &shape) const {
  constexpr double kUsualBytes = 320 << 20, kEnoughRows = 1536;
  const TensorShape &x = shape.operand(0), &w = shape.operand(1);
  double depth = x.dim(-1), rows = x.elements() / depth;
  double classes = w.elements() / depth;
  auto factorBytes = double(x.elementBytes);
  double rowBytes = classes * (x.elementBytes == 2 ? 2 + 4.0 / 3 : 4);
  double workspace =
      std::clamp(kEnoughRows * rowBytes, kUsualBytes, 2 * kUsualBytes);
  double chunks = std::ceil(rows * rowBytes / workspace);
  rows /= chunks;
  double logits = rows * classes, ofRows = rows * depth * factorBytes;
  double parts = x.elementBytes == 2
                     ? std::ceil(4 * logits / (workspace - 2 * logits))
                     : 1;
  ProductCurve curve = matmulCurve(shape);
  double seconds =
      parts * (productSeconds({1, rows / parts, classes, depth,
                               w.bytes() + (ofRows + 4 * logits) / parts},
                              curve) +
               kLaunch) +
      rowSeconds((4 + factorBytes) * logits) +
      productSeconds(
          {1, rows, depth, classes, factorBytes * logits + w.bytes() + ofRows},
          curve);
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
// Attention
//===----------------------------------------------------------------------===//

/// Partita's own kernels work in fp32 on tiles of 64 queries by 64 keys. They
/// compute the scores again for every 128 features of a result, and the
/// backward pass does so once for the queries and once for the keys.
double GpuCost::blockedAttentionSeconds(const LaunchShape &shape) const {
  constexpr double kTile = 64, kFeatures = 128;
  AttentionWork work(shape);
  double depth = roundUp(work.depth, kTile);
  double valueDepth = roundUp(work.valueDepth, kTile);
  double perScore =
      work.isForward
          ? std::ceil(valueDepth / kFeatures) * work.depth + valueDepth
          : 2 * std::ceil(std::max(depth, valueDepth) / kFeatures) *
                    (work.depth + work.valueDepth) +
                2 * depth + valueDepth;
  double tiles =
      work.heads * std::ceil(work.queries / kTile) + 0.5 * gpu.multiprocessors;
  double keys = std::min(roundUp(work.keys, kTile), work.keysSeen + kTile / 2);
  double operations = 2 * tiles * kTile * std::max(keys, kTile) * perScore;
  return (work.isForward ? 1 : 3) * kLaunch +
         std::hypot(operations /
                        (kBlockedShare * gpu.matmul.rate * device.flops),
                    streamSeconds(shape.bytes));
}

double GpuCost::attentionSeconds(const LaunchShape &shape) const {
  kernels::CudnnChoice route = attentionRoute(shape, gpu.capability);
  if (!route.obstacle.empty())
    return blockedAttentionSeconds(shape);
  AttentionWork work(shape);
  const AttentionCurve &curve = work.isForward ? gpu.attention.forward
                                : route.storesScores
                                    ? gpu.attention.deterministicBackward
                                    : gpu.attention.backward;
  double calls = double(work.sizes.batch * work.sizes.keyHeads) /
                 double(route.batch * route.keyHeads);
  // A multiprocessor takes a tile of rows at a time. On average half of them
  // are idle during the last tiles of a call.
  constexpr double kTile = 128;
  double tiles = work.heads * std::ceil(work.queries / kTile) +
                 calls * 0.5 * gpu.multiprocessors;
  double keys = (route.skipsHidden ? work.keysSeen : work.keys) + curve.keys;
  // The softmax takes as long for any number of features, so the time of a
  // score lies on the line through those of 64 and 128 features.
  double features = (work.depth + work.valueDepth) / 2;
  double slowdown =
      1 + (1 / curve.shallow - 1) * std::max(0.0, 128 / features - 1);
  double rate = curve.rate * device.flops * tensorSpeedup(shape, device);
  double seconds =
      calls * kLaunch +
      std::max(tiles * kTile * keys * work.perScore * slowdown / rate,
               streamSeconds(shape.bytes));
  // A dense bias is written, and then read.
  if (route.form == kernels::MaskForm::bias)
    seconds +=
        kLaunch + streamSeconds(2 * double(route.biasBytes * work.sizes.batch) *
                                work.queries * work.keys);
  return seconds;
}

//===----------------------------------------------------------------------===//
// Any launch
//===----------------------------------------------------------------------===//

double GpuCost::seconds(const LaunchShape &shape) const {
  StringRef kernel = shape.kernel;
  if (shape.operations > 0) {
    if (kernel == "nn.matmul")
      return matmulSeconds(shape);
    if (kernel.starts_with("nn.routed_matmul"))
      return routedSeconds(shape);
    if (isConv(kernel))
      return convSeconds(shape);
    if (isAttention(kernel))
      return attentionSeconds(shape);
    if (kernel == "nn.linear_cross_entropy")
      return lossSeconds(shape);
    if (kernel.starts_with("nn.recurrent"))
      return recurrentSeconds(shape);
  }
  // A shape without results stands for a part of a launch, such as the update
  // of one parameter in a bucket.
  bool isLaunch = shape.bytes > 0 && !shape.outputs.empty();
  return (isLaunch ? kLaunch : 0) +
         std::max(shape.operations / (gpu.matmul.rate * device.flops),
                  reducesRows(kernel) ? rowSeconds(shape.bytes)
                                      : streamSeconds(shape.bytes));
}

double GpuCost::leastSeconds(const LaunchShape &shape) const {
  double rate = matmulCurve(shape).rate;
  if (isConv(shape.kernel))
    rate = convCurve(shape).rate;
  // A shard may reach cuDNN where the whole does not.
  if (double speedup = tensorSpeedup(shape, device); isAttention(shape.kernel))
    rate = device.flops *
           std::max(kBlockedShare * gpu.matmul.rate,
                    speedup > 1 ? speedup * gpu.attention.forward.rate : 0);
  return std::max(shape.operations / rate, streamSeconds(shape.bytes));
}

} // namespace partita::cost
