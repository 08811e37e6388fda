//===- Attention.cu - Attention by cuDNN or in blocks ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each pass takes cuDNN if it can. cuDNN's statistics are converted, so the two
// passes need not choose alike.
//
// A mask may hold -3e38 and -infinity, which overflow inside cuDNN, so it gets
// a clamped copy. That changes only queries whose keys are all masked. Their
// statistics give them away, and the blocked path computes them again. Margins
// reach cuDNN as such a mask too.
//
//===----------------------------------------------------------------------===//

#include "../Fallback.h"
#include "AttentionBlocks.h"
#include "CudnnAttention.h"
#include "KernelState.h"

#include <algorithm>

using namespace partita;
using namespace partita::kernels;

namespace {

/// So far beyond kFarthestLogSum that no score makes up for it.
constexpr float kLargestBias = 30000.0f;
/// Makes all probabilities of a query 0.
constexpr float kSilentLogSum = 1e30f;

__global__ void clampMaskKernel(const float *mask, std::int64_t count,
                                float *bias) {
  for (std::int64_t i = cuda::firstIndex(); i < count; i += cuda::indexStride())
    bias[i] = mask[i] < -kLargestBias  ? -kLargestBias
              : mask[i] > kLargestBias ? kLargestBias
                                       : mask[i];
}

__global__ void spellMarginsKernel(AttentionPlan plan, const float *margins,
                                   std::int64_t count, float *bias) {
  for (std::int64_t i = cuda::firstIndex(); i < count;
       i += cuda::indexStride()) {
    std::int64_t row = i / plan.keys, key = i % plan.keys;
    KeySpan span =
        plan.keysInMargins(margins, row / plan.queries, row % plan.queries);
    bias[i] = key >= span.begin && key < span.end ? 0.0f : -kLargestBias;
  }
}

__global__ void spreadLogSumsKernel(const float *logSums, std::int64_t count,
                                    float *statistics) {
  for (std::int64_t i = cuda::firstIndex(); i < count;
       i += cuda::indexStride()) {
    statistics[2 * i] = logSums[i];
    statistics[2 * i + 1] = 0.0f;
  }
}

__global__ void joinStatisticsKernel(const float *statistics,
                                     std::int64_t count, bool silencesFar,
                                     float *logSums) {
  for (std::int64_t i = cuda::firstIndex(); i < count;
       i += cuda::indexStride()) {
    float logSum = statistics[2 * i] + statistics[2 * i + 1];
    logSums[i] = silencesFar && isFar(logSum) ? kSilentLogSum : logSum;
  }
}

void explainBlocks(const std::string &obstacle) {
  noteFallback("attention runs without cuDNN and tensor cores: " + obstacle);
}

struct AttentionState final : Kernel::State {
  AttentionState(Device &device, const AttentionSizes &sizes,
                 const AttentionPlan &plan, AttentionPass pass)
      : plan(plan), queries(plan.batch * plan.heads * plan.queries) {
    workspace = aligned(queries * sizeof(float));
    if (queries == 0 || plan.keys == 0 || plan.depth == 0 ||
        plan.valueDepth == 0)
      return;
    if (plan.type == DType::f32) {
      if (double(queries) * double(plan.keys * plan.depth) >= kNotableProducts)
        explainBlocks("found fp32, expected --precision bf16 or fp16");
      return;
    }
    std::string obstacle;
    cudnn = CudnnAttention::make(device, plan, pass, obstacle);
    if (!cudnn) {
      explainBlocks(obstacle);
      return;
    }
    if (plan.masked)
      maskElements = elementsOf(sizes.mask);
    else if (plan.hasMargins)
      maskElements = marginMaskElements(plan);
    logSumsAt = workspace;
    biasAt = logSumsAt + aligned(queries * sizeof(float));
    libraryAt = biasAt + aligned(maskElements * sizeof(float));
    workspace = libraryAt + cudnn->workspaceBytes();
  }

  bool usesCudnnFor(std::initializer_list<const void *> tensors) const {
    if (!cudnn)
      return false;
    if (std::all_of(tensors.begin(), tensors.end(), [](const void *tensor) {
          return reinterpret_cast<std::uintptr_t>(tensor) % kCudnnAlignment ==
                 0;
        }))
      return true;
    explainBlocks("found a tensor at an address that is no multiple of 16");
    return false;
  }

  bool hasBias() const { return plan.masked || plan.hasMargins; }

  float *floatsAt(Stream &stream, std::size_t offset) const {
    return static_cast<float *>(kernels::workspace(stream, workspace)) +
           offset / sizeof(float);
  }

  const float *biasOf(Stream &stream, const float *mask) const {
    float *bias = floatsAt(stream, biasAt);
    if (plan.hasMargins)
      cuda::launch(spellMarginsKernel, cuda::blocksFor(maskElements),
                   cuda::kThreads, 0, stream, plan, mask, maskElements, bias);
    else
      cuda::launch(clampMaskKernel, cuda::blocksFor(maskElements),
                   cuda::kThreads, 0, stream, mask, maskElements, bias);
    return bias;
  }

  void forward(Stream &stream, const AttentionInputs &in, void *y,
               float *statistics) const {
    if (!usesCudnnFor({in.q, in.k, in.v, y}))
      return attendInBlocks(stream, plan, in, y, statistics);
    float *logSums = floatsAt(stream, logSumsAt);
    cudnn->run(stream, {in.q, in.k, in.v, y, biasOf(stream, in.mask), logSums},
               floatsAt(stream, libraryAt));
    cuda::launch(spreadLogSumsKernel, cuda::blocksFor(queries), cuda::kThreads,
                 0, stream, logSums, queries, statistics);
    if (hasBias())
      attendInBlocks(stream, plan, in, y, statistics, logSums);
  }

  void backward(Stream &stream, const AttentionInputs &in,
                const AttentionGradients &call) const {
    float *means = floatsAt(stream, 0);
    if (!usesCudnnFor(
            {in.q, in.k, in.v, call.y, call.dy, call.dq, call.dk, call.dv}))
      return differentiateInBlocks(stream, plan, in, call, means);
    float *logSums = floatsAt(stream, logSumsAt);
    cuda::launch(joinStatisticsKernel, cuda::blocksFor(queries), cuda::kThreads,
                 0, stream, call.statistics, queries, hasBias(), logSums);
    cudnn->run(stream,
               {in.q, in.k, in.v, call.y, biasOf(stream, in.mask), logSums,
                call.dy, call.dq, call.dk, call.dv},
               floatsAt(stream, libraryAt));
    if (hasBias())
      differentiateInBlocks(stream, plan, in, call, means, logSums);
  }

  AttentionPlan plan;
  /// Of all heads and samples.
  std::int64_t queries;
  std::unique_ptr<CudnnAttention> cudnn;
  std::int64_t maskElements = 0;
  /// Offsets in the workspace, which begins with a float for each query.
  std::size_t logSumsAt = 0, biasAt = 0, libraryAt = 0;
};

} // namespace

Attention::Attention(Device &device, const AttentionSizes &sizes,
                     const AttentionStrides &strides,
                     const AttentionDropout &dropout)
    : Kernel(reserved(device,
                      std::make_unique<AttentionState>(
                          device, sizes, planAttention(sizes, strides, dropout),
                          AttentionPass::forward))) {}

void Attention::operator()(Stream &stream, const void *q, const void *k,
                           const void *v, const float *mask, void *y,
                           float *statistics, DropoutDraw draw) const {
  stream.run("attention", [&] {
    as<AttentionState>(state).forward(stream, {q, k, v, mask, draw}, y,
                                      statistics);
  });
}

AttentionGrad::AttentionGrad(Device &device, const AttentionSizes &sizes,
                             const AttentionStrides &strides,
                             const AttentionStrides &gradients,
                             const AttentionDropout &dropout)
    : Kernel(reserved(device,
                      std::make_unique<AttentionState>(
                          device, sizes,
                          planAttentionGrad(sizes, strides, gradients, dropout),
                          AttentionPass::backward))) {}

void AttentionGrad::operator()(Stream &stream, const void *dy, const void *y,
                               const float *statistics, const void *q,
                               const void *k, const void *v, const float *mask,
                               void *dq, void *dk, void *dv,
                               DropoutDraw draw) const {
  stream.run("attention_grad", [&] {
    as<AttentionState>(state).backward(stream, {q, k, v, mask, draw},
                                       {dy, y, statistics, dq, dk, dv});
  });
}
