//===- CudnnInPlace.cu - cuDNN with lengths or a bias ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Padding behind the tokens of a sample becomes its length. A sample whose mask
// says anything else, such as padding in front, is left to the blocked path.
//
// All other masks become a bias of queries by keys. They may hold -3e38 and
// -infinity, which overflow inside cuDNN, so the bias is clamped. That changes
// only queries whose keys are all masked. Their statistics give them away, and
// the blocked path computes them again.
//
//===----------------------------------------------------------------------===//

#include "CudnnPass.h"

#include "Fill.h"
#include "KernelState.h"
#include "Lanes.h"
#include "Packs.h"

#include <cuda_bf16.h>
#include <cuda_fp16.h>

using namespace partita;
using namespace partita::kernels;

namespace {

/// A mask up to this marks padding. Some models fill with -10000, which is
/// -9984 after a rounding to bf16.
constexpr float kPaddingBias = -9000.0f;

/// An array of which each call takes a part, at an aligned address.
struct CallParts {
  /// Of a part, and from one to the next.
  std::int64_t count = 1, stride = 1;

  /// For elements of four bytes.
  static CallParts of(std::int64_t count) {
    constexpr std::int64_t kStep = kCudnnAlignment / 4;
    return {count, (count + kStep - 1) / kStep * kStep};
  }
  PARTITA_HOST_DEVICE std::int64_t placeOf(std::int64_t i) const {
    return i / count * stride + i % count;
  }
};

/// Of each sample. All are null unless the mask takes this form.
struct SampleLengths {
  /// The keys before the padding; 0 if the mask is no such prefix.
  std::int32_t *shown;
  /// What cuDNN gets, cut into `parts`.
  std::int32_t *queries, *keys;
  CallParts parts;

  __device__ bool takes(std::int64_t b, std::int64_t query) const {
    return !shown || (shown[b] > 0 && query < queries[parts.placeOf(b)]);
  }
};

/// Returns how many keys a sample shows before its padding, or 0 if its mask
/// says anything else. A warp calls it together.
__device__ std::int32_t prefixOf(const AttentionPlan &plan, const float *mask,
                                 std::int64_t b) {
  if (plan.hasMargins) {
    const KeySpan span = plan.keysInMargins(mask, b, 0);
    return span.begin == 0 ? static_cast<std::int32_t>(span.end) : 0;
  }
  const float *row = mask + plan.maskRowOf(b, 0, 0);
  int shown = 0, end = 0;
  for (int key = laneIndex<kWarp>(); key < plan.keys; key += kWarp) {
    shown += row[key] == 0.0f ? 1 : 0;
    end = row[key] <= kPaddingBias ? end : key + 1;
  }
  shown = combineLanes<kWarp>(shown, [](int a, int c) { return a + c; });
  end = combineLanes<kWarp>(end, [](int a, int c) { return a > c ? a : c; });
  return shown == end ? shown : 0;
}

__global__ void findLengthsKernel(AttentionPlan plan, const float *mask,
                                  SampleLengths lengths) {
  for (std::int64_t b = firstPosition<kWarp>(); b < plan.batch;
       b += positionStride<kWarp>()) {
    const std::int32_t shown = prefixOf(plan, mask, b);
    if (laneIndex<kWarp>() != 0)
      continue;
    // cuDNN gives NaN for a query without keys, and has lengths of 0 only from
    // version 9.25 on. So it gets one token of a sample that it is to leave
    // out, and no query whose window lies in the padding.
    const std::int64_t seeing = shown - plan.windowStart;
    const std::int64_t at = lengths.parts.placeOf(b);
    lengths.shown[b] = shown;
    lengths.keys[at] = shown > 0 ? shown : 1;
    lengths.queries[at] =
        static_cast<std::int32_t>(shown == 0              ? 1
                                  : seeing < plan.queries ? seeing
                                                          : plan.queries);
  }
}

/// The matrices of queries by keys that the bias of one call has.
struct BiasBlock {
  std::int64_t firstSample, firstHead, samples, heads;
};

template <typename Element>
__global__ void spellBiasKernel(AttentionPlan plan, const float *mask,
                                const float *trained, BiasBlock block,
                                bool spellsBand, void *bias) {
  for (std::int64_t row = firstPosition<kWarp>();
       row < block.samples * block.heads * plan.queries;
       row += positionStride<kWarp>()) {
    const std::int64_t query = row % plan.queries, matrix = row / plan.queries;
    const std::int64_t b = block.firstSample + matrix / block.heads;
    const std::int64_t head = block.firstHead + matrix % block.heads;
    const KeySpan span = plan.keysInMargins(mask, b, query);
    const KeySpan band = spellsBand ? plan.bandOf(query) : span;
    const std::int64_t maskRow = plan.maskRowOf(b, head, query);
    const std::int64_t trainedRow = rowAt(plan.bias, b, head, query);
    for (std::int64_t key = laneIndex<kWarp>(); key < plan.keys; key += kWarp) {
      float term = -kLargestBias;
      if (key >= span.begin && key < span.end && key >= band.begin &&
          key < band.end)
        term = (plan.masked ? mask[maskRow + key * plan.maskKey] : 0.0f) +
               (plan.biased ? trained[trainedRow + key] : 0.0f);
      static_cast<Element *>(bias)[row * plan.keys + key] =
          term < -kLargestBias  ? -kLargestBias
          : term > kLargestBias ? kLargestBias
                                : term;
    }
  }
}

/// Adds the gradient of a call's bias to that of the trained bias, in a fixed
/// order. `samples` and `heads` count the matrices that are added to.
__global__ void addBiasGradientKernel(AttentionPlan plan, BiasBlock block,
                                      std::int64_t samples, std::int64_t heads,
                                      Packs ofCall, float *dbias) {
  const std::int64_t matrix = plan.queries * plan.keys;
  for (std::int64_t i = cuda::firstIndex(); i < samples * heads * matrix;
       i += cuda::indexStride()) {
    const std::int64_t key = i % plan.keys, query = i % matrix / plan.keys;
    const std::int64_t b = i / matrix / heads, head = i / matrix % heads;
    // cuDNN need not write the tiles that it skips.
    const KeySpan band = plan.bandOf(query);
    if (key < band.begin || key >= band.end)
      continue;
    float sum = 0.0f;
    for (std::int64_t m = b; m < block.samples; m += samples)
      for (std::int64_t n = head; n < block.heads; n += heads)
        sum +=
            ofCall.load<1>((m * block.heads + n) * matrix + i % matrix).at[0];
    dbias[rowAt(plan.bias, block.firstSample + b, block.firstHead + head,
                query) +
          key] += sum;
  }
}

__global__ void keepLogSumsKernel(AttentionPlan plan, SampleLengths lengths,
                                  CallParts parts, const float *ofCalls,
                                  float *statistics, float *logSums) {
  const std::int64_t ofSample = plan.heads * plan.queries;
  for (std::int64_t i = cuda::firstIndex(); i < plan.batch * ofSample;
       i += cuda::indexStride())
    keepLogSum(lengths.takes(i / ofSample, i % plan.queries)
                   ? ofCalls[parts.placeOf(i)]
                   : kSilentLogSum,
               i, statistics, logSums);
}

__global__ void joinStatisticsKernel(AttentionPlan plan, SampleLengths lengths,
                                     CallParts parts, bool silencesFar,
                                     const float *statistics, float *ofCalls,
                                     float *logSums) {
  const std::int64_t ofSample = plan.heads * plan.queries;
  for (std::int64_t i = cuda::firstIndex(); i < plan.batch * ofSample;
       i += cuda::indexStride()) {
    float logSum = logSumOf(statistics, i);
    if (!lengths.takes(i / ofSample, i % plan.queries) ||
        (silencesFar && isFar(logSum)))
      logSum = kSilentLogSum;
    logSums[i] = ofCalls[parts.placeOf(i)] = logSum;
  }
}

class InPlacePass final : public CudnnPass {
public:
  InPlacePass(const AttentionPlan &plan, AttentionPass pass,
              const CudnnChoice &choice)
      : CudnnPass(plan, pass, choice),
        queries(plan.batch * plan.heads * plan.queries),
        logSumParts(CallParts::of(choice.batch * choice.keyHeads * plan.group *
                                  plan.queries)),
        lengthParts(CallParts::of(choice.batch)) {}

  void forward(Stream &stream, const AttentionInputs &in, void *y,
               float *statistics, float *logSums,
               char *workspace) const override {
    const SampleLengths lengths = findLengths(stream, in.mask, workspace);
    runCalls(stream, in, {nullptr, y, nullptr, nullptr, nullptr, nullptr},
             lengths, workspace);
    cuda::launch(keepLogSumsKernel, cuda::blocksFor(queries), cuda::kThreads, 0,
                 stream, plan, lengths, logSumParts, logSumsIn(workspace),
                 statistics, logSums);
  }

  void backward(Stream &stream, const AttentionInputs &in,
                const AttentionGradients &call, float *logSums,
                char *workspace) const override {
    const SampleLengths lengths = findLengths(stream, in.mask, workspace);
    cuda::launch(joinStatisticsKernel, cuda::blocksFor(queries), cuda::kThreads,
                 0, stream, plan, lengths, logSumParts, leavesQueries(),
                 call.statistics, logSumsIn(workspace), logSums);
    if (plan.trainsBias)
      fill(stream, 0.0f, call.dbias,
           plan.biasBatch * plan.biasHeads * plan.queries * plan.keys);
    runCalls(stream, in, call, lengths, workspace);
    if (lengths.shown)
      clearKeyGradients(stream, call, lengths.shown);
  }

private:
  std::string build(const CudnnGpu &gpu) override {
    CudnnCall call = plainCall();
    call.hasLengths = choice.form == MaskForm::lengths;
    if (choice.form == MaskForm::bias) {
      const AttentionProblem problem = problemOf(plan);
      biasVariesBySample = problem.variesBySample;
      biasVariesByHead = problem.variesByHead;
      const BiasBlock block = blockAt(0, 0);
      call.bias = {block.samples, block.heads, plan.queries, plan.keys};
      call.hasFloatBias = choice.biasBytes == 4;
      call.hasBiasGradient = plan.trainsBias;
      biasAt = reserve(elementsOf(call.bias) * choice.biasBytes);
      if (plan.trainsBias)
        dbiasAt = reserve(elementsOf(call.bias) * sizeOf(plan.type));
    }
    std::string obstacle;
    graph = CudnnAttention::make(gpu, call, obstacle);
    if (!graph)
      return obstacle;
    logSumsAt = reserve(logSumParts.placeOf(queries) * sizeof(float));
    for (std::size_t &at : lengthsAt)
      at = reserve(lengthParts.placeOf(plan.batch) * sizeof(std::int32_t));
    seedAt = reserve(kSeedBytes);
    libraryAt = reserve(graph->workspaceBytes());
    return "";
  }

  float *logSumsIn(char *workspace) const {
    return reinterpret_cast<float *>(workspace + logSumsAt);
  }

  SampleLengths findLengths(Stream &stream, const float *mask,
                            char *workspace) const {
    if (choice.form != MaskForm::lengths)
      return {};
    auto list = [&](int i) {
      return reinterpret_cast<std::int32_t *>(workspace + lengthsAt[i]);
    };
    const SampleLengths lengths = {list(0), list(1), list(2), lengthParts};
    cuda::launch(findLengthsKernel, cuda::blocksFor(plan.batch * kWarp),
                 cuda::kThreads, 0, stream, plan, mask, lengths);
    return lengths;
  }

  BiasBlock blockAt(std::int64_t sample, std::int64_t head) const {
    return {sample, head, biasVariesBySample ? choice.batch : 1,
            biasVariesByHead ? choice.keyHeads * plan.group : 1};
  }

  /// Writes the bias of a call, unless the call before it had the same.
  void spellBias(Stream &stream, const AttentionInputs &in,
                 const BiasBlock &block, void *bias) const {
    const bool hasOtherHeads =
        biasVariesByHead && choice.keyHeads < plan.keyHeads;
    const bool hasOtherSamples =
        block.firstHead == 0 && (block.firstSample == 0 || biasVariesBySample);
    if (!hasOtherHeads && !hasOtherSamples)
      return;
    cuda::launch(
        choice.biasBytes == 4      ? spellBiasKernel<float>
        : plan.type == DType::bf16 ? spellBiasKernel<__nv_bfloat16>
                                   : spellBiasKernel<__half>,
        cuda::blocksFor(block.samples * block.heads * plan.queries * kWarp),
        cuda::kThreads, 0, stream, plan, in.mask, in.bias, block,
        !choice.skipsHidden, bias);
  }

  void addBiasGradient(Stream &stream, const BiasBlock &block,
                       const void *ofCall, float *dbias) const {
    const std::int64_t samples = plan.biasBatch == 1 ? 1 : block.samples;
    const std::int64_t heads = plan.biasHeads == 1 ? 1 : block.heads;
    cuda::launch(addBiasGradientKernel,
                 cuda::blocksFor(samples * heads * plan.queries * plan.keys),
                 cuda::kThreads, 0, stream, plan, block, samples, heads,
                 Packs(ofCall, plan.type), dbias);
  }

  CudnnOperands headsAt(const AttentionInputs &in,
                        const AttentionGradients &call, std::int64_t b,
                        std::int64_t keyHead) const {
    const std::int64_t head = keyHead * plan.group;
    CudnnOperands operands;
    operands.q = headOf(in.q, plan.strides.q, b, head);
    operands.k = headOf(in.k, plan.strides.k, b, keyHead);
    operands.v = headOf(in.v, plan.strides.v, b, keyHead);
    operands.y = headOf(call.y, plan.strides.y, b, head);
    if (pass == AttentionPass::forward)
      return operands;
    operands.dq = headOf(call.dq, plan.gradients.q, b, head);
    operands.dk = headOf(call.dk, plan.gradients.k, b, keyHead);
    operands.dv = headOf(call.dv, plan.gradients.v, b, keyHead);
    operands.dy = headOf(call.dy, plan.gradients.y, b, head);
    return operands;
  }

  /// The forward pass gives only `y` of `call`.
  void runCalls(Stream &stream, const AttentionInputs &in,
                const AttentionGradients &call, const SampleLengths &lengths,
                char *workspace) const {
    for (std::int64_t b = 0; b < plan.batch; b += choice.batch)
      for (std::int64_t g = 0; g < plan.keyHeads; g += choice.keyHeads) {
        const BiasBlock block = blockAt(b, g * plan.group);
        CudnnOperands operands = headsAt(in, call, b, g);
        operands.logSums =
            logSumsIn(workspace) +
            logSumParts.placeOf(plan.positionOf(b, block.firstHead, 0));
        operands.bias = workspace + biasAt;
        operands.dbias = workspace + dbiasAt;
        if (lengths.shown) {
          operands.queryLengths = lengths.queries + lengthParts.placeOf(b);
          operands.keyLengths = lengths.keys + lengthParts.placeOf(b);
        }
        if (choice.form == MaskForm::bias)
          spellBias(stream, in, block, workspace + biasAt);
        seedDropout(stream, in.draw, b, block.firstHead, /*number=*/0,
                    workspace + seedAt, operands);
        graph->run(stream, operands, workspace + libraryAt);
        if (plan.trainsBias)
          addBiasGradient(stream, block, operands.dbias, call.dbias);
      }
  }

  /// Of all heads and samples.
  std::int64_t queries;
  CallParts logSumParts, lengthParts;
  bool biasVariesBySample = false, biasVariesByHead = false;
  std::unique_ptr<CudnnAttention> graph;
  /// Offsets in the workspace.
  std::size_t biasAt = 0, dbiasAt = 0, logSumsAt = 0, lengthsAt[3] = {};
  std::size_t seedAt = 0, libraryAt = 0;
};

} // namespace

std::unique_ptr<CudnnPass> kernels::inPlacePass(const AttentionPlan &plan,
                                                AttentionPass pass,
                                                const CudnnChoice &choice) {
  return std::make_unique<InPlacePass>(plan, pass, choice);
}
