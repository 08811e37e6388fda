//===- AttentionSupport.h - Which attention cuDNN computes ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The support matrix of cuDNN's fused attention, as far as it can be known
// without a GPU. cuDNN itself has the last word.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_ATTENTIONSUPPORT_H
#define PARTITA_KERNELS_CUDA_ATTENTIONSUPPORT_H

#include "../AttentionPlan.h"

#include <string>

namespace partita::kernels {

enum class AttentionPass { forward, backward };

struct CudnnPlatform {
  /// The compute capability, as 90 for 9.0.
  int architecture = 0;
  /// As cudnnGetVersion gives it; 0 in a build without cudnn-frontend.
  std::size_t version = 0;
};

/// Of addresses and strides, in bytes.
constexpr std::int64_t kCudnnAlignment = 16;

/// cuDNN's deterministic backward pass stores the gradient by the scores. It is
/// called for as many heads at a time as fit into this many bytes.
constexpr std::int64_t kMostScoreBytes = std::int64_t(512) << 20;

/// The most bytes of the mask that cuDNN gets in place of margins.
constexpr std::int64_t kMostBiasBytes = std::int64_t(512) << 20;

/// Returns the plan in which margins are spelled out as a mask of [batch or 1,
/// 1, queries, keys]. cuDNN's own form of them, ragged tensors, has no
/// deterministic backward pass on compute capabilities 8 and 12.
AttentionPlan withMarginsAsMask(AttentionPlan plan);

/// Returns the number of floats in the mask of that plan.
std::int64_t marginMaskElements(const AttentionPlan &plan);

struct CudnnChoice {
  /// Empty if cuDNN is to be used. Otherwise what was found and is expected.
  std::string obstacle;
  /// What one call takes. They divide the sizes of the plan, and only a single
  /// sample is cut by heads.
  std::int64_t batch = 0, keyHeads = 0;
};

/// For a plan without a size of 0.
CudnnChoice chooseCudnn(const AttentionPlan &given, AttentionPass pass,
                        const CudnnPlatform &platform,
                        std::int64_t mostScoreBytes = kMostScoreBytes);

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_ATTENTIONSUPPORT_H
