//===- AttentionSupport.cpp - Which attention cuDNN computes --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "AttentionSupport.h"

#include <algorithm>

using namespace partita;
using namespace partita::kernels;
using std::to_string;

static std::string platformObstacle(const CudnnPlatform &platform) {
  if (platform.version == 0)
    return "Partita was built without cudnn-frontend; run tools/quickstart, "
           "which installs it";
  // Earlier ones are deterministic on Hopper only, and need workarounds.
  if (platform.version < 91801)
    return "found cuDNN " + to_string(platform.version / 10000) + "." +
           to_string(platform.version / 100 % 100) + "." +
           to_string(platform.version % 100) + ", expected 9.18.1 or newer";
  if (platform.architecture < 80)
    return "found a GPU of compute capability " +
           to_string(platform.architecture / 10) + "." +
           to_string(platform.architecture % 10) + ", expected 8.0 or newer";
  return "";
}

static std::string optionObstacle(const AttentionPlan &plan) {
  if (plan.type == DType::f32)
    return "found elements of f32, expected bf16 or f16";
  if (plan.ratio > 0.0f)
    return "cuDNN would draw other dropout masks than Partita; export the "
           "model with an attention dropout of 0";
  if (plan.diagonal < 0)
    return "found the causal diagonal " + to_string(plan.diagonal) +
           ", expected none below 0";
  if (plan.keys == 1)
    return "found 1 key, expected more";
  if (plan.masked && plan.maskKey == 0)
    return "found a mask that is the same for all keys, expected an element "
           "for each";
  return "";
}

static std::string depthObstacle(const AttentionPlan &plan, AttentionPass pass,
                                 const CudnnPlatform &platform) {
  int generation = platform.architecture / 10;
  bool isForward = pass == AttentionPass::forward;
  std::int64_t most =
      generation == 9 || (isForward && plan.queries > 1) ? 256 : 128;
  bool isBlackwellShape =
      generation == 10 && ((plan.depth == 192 && plan.valueDepth == 128) ||
                           (plan.depth == 256 && plan.valueDepth == 256 &&
                            platform.version >= 92300));
  if (isBlackwellShape || (plan.depth % 8 == 0 && plan.valueDepth % 8 == 0 &&
                           std::max(plan.depth, plan.valueDepth) <= most))
    return "";
  return "found heads of " + to_string(plan.depth) + " and " +
         to_string(plan.valueDepth) +
         " features, expected multiples of 8 up to " + to_string(most);
}

static std::string backwardObstacle(const AttentionPlan &plan,
                                    const CudnnPlatform &platform) {
  int generation = platform.architecture / 10;
  // Transformer Engine refuses these, too.
  if (generation == 12 || (generation >= 10 && plan.masked))
    return std::string("cuDNN has no deterministic backward pass on this GPU") +
           (generation == 12 ? "" : " with a mask");
  // NVIDIA/cudnn-frontend, pull request 628 and issue 1072.
  bool isCausal = !plan.masked && plan.diagonal < plan.keys - 1;
  if (generation == 9 &&
      (plan.queries == 1 || (plan.keys % 128 == 64 && !isCausal)))
    return "cuDNN's backward pass may give NaN on Hopper for " +
           to_string(plan.queries) + " queries and " + to_string(plan.keys) +
           " keys; pad sequences to a multiple of 128";
  return "";
}

static std::string strideObstacle(const AttentionPlan &plan,
                                  const AttentionStrides &all) {
  constexpr std::int64_t kStep = kCudnnAlignment / 2;
  auto fits = [](std::int64_t size, std::int64_t stride) {
    return size == 1 || (stride > 0 && stride % kStep == 0);
  };
  for (const HeadStrides *s : {&all.q, &all.k, &all.v, &all.y}) {
    bool ofKeys = s == &all.k || s == &all.v;
    if (s->offset % kStep != 0 || !fits(plan.batch, s->batch) ||
        !fits(ofKeys ? plan.keyHeads : plan.heads, s->head) ||
        !fits(ofKeys ? plan.keys : plan.queries, s->row))
      return "found the offset " + to_string(s->offset) + " and the strides " +
             toString({s->batch, s->head, s->row}) +
             ", expected multiples of 8 and strides above 0";
  }
  return "";
}

/// The largest divisor of `count` up to `most`, or 0.
static std::int64_t largestDivisor(std::int64_t count, std::int64_t most) {
  std::int64_t divisor = std::min(count, most);
  while (divisor > 0 && count % divisor != 0)
    --divisor;
  return divisor;
}

static CudnnChoice sliceBackward(const AttentionPlan &plan,
                                 std::int64_t mostBytes) {
  auto padded = [](std::int64_t size) { return (size + 127) / 128 * 128; };
  std::int64_t bytes =
      plan.group * padded(plan.queries) * padded(plan.keys) * 2;
  std::int64_t heads = mostBytes / bytes;
  if (heads == 0)
    return {"the backward pass would store " + to_string(bytes >> 20) +
            " MiB of scores for one key head, expected at most " +
            to_string(mostBytes >> 20)};
  CudnnChoice choice = {
      "",
      std::max<std::int64_t>(1,
                             largestDivisor(plan.batch, heads / plan.keyHeads)),
      largestDivisor(plan.keyHeads, heads)};

  // Each call needs aligned statistics and masks, which are floats.
  auto isAligned = [](std::int64_t floats) {
    return floats * 4 % kCudnnAlignment == 0;
  };
  std::int64_t queryHeads = choice.keyHeads * plan.group;
  bool cutsBatch = choice.batch < plan.batch;
  bool cutsHeads = choice.keyHeads < plan.keyHeads;
  if (((cutsBatch || cutsHeads) &&
       !isAligned(choice.batch * queryHeads * plan.queries)) ||
      (cutsBatch && !isAligned(choice.batch * plan.mask.batch)) ||
      (cutsHeads && !isAligned(queryHeads * plan.mask.head)))
    return {"found " + to_string(plan.queries) + " queries and " +
            to_string(plan.keys) +
            " keys, expected multiples of 4 where the backward pass takes "
            "several calls"};
  return choice;
}

std::int64_t kernels::marginMaskElements(const AttentionPlan &plan) {
  return (plan.mask.batch == 0 ? 1 : plan.batch) * plan.queries * plan.keys;
}

AttentionPlan kernels::withMarginsAsMask(AttentionPlan plan) {
  if (!plan.hasMargins)
    return plan;
  plan.hasMargins = false;
  plan.masked = true;
  plan.mask = {0, plan.mask.batch == 0 ? 0 : plan.queries * plan.keys, 0,
               plan.keys};
  plan.maskKey = 1;
  return plan;
}

static std::string marginObstacle(const AttentionPlan &plan) {
  std::int64_t bytes = plan.hasMargins ? 4 * marginMaskElements(plan) : 0;
  if (bytes <= kMostBiasBytes)
    return "";
  return "cuDNN would need a mask of " + to_string(bytes >> 20) +
         " MiB, expected at most " + to_string(kMostBiasBytes >> 20) +
         "; use smaller micro-batches or shorter rows";
}

CudnnChoice kernels::chooseCudnn(const AttentionPlan &given, AttentionPass pass,
                                 const CudnnPlatform &platform,
                                 std::int64_t mostScoreBytes) {
  bool isForward = pass == AttentionPass::forward;
  const AttentionPlan plan = withMarginsAsMask(given);
  for (const std::string &obstacle :
       {platformObstacle(platform), optionObstacle(plan),
        depthObstacle(plan, pass, platform), strideObstacle(plan, plan.strides),
        isForward ? "" : strideObstacle(plan, plan.gradients),
        isForward ? "" : backwardObstacle(plan, platform),
        marginObstacle(given)})
    if (!obstacle.empty())
      return {obstacle};
  if (isForward)
    return {"", plan.batch, plan.keyHeads};
  return sliceBackward(plan, mostScoreBytes);
}
