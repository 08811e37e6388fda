//===- AttentionRoute.h - Which code computes an attention ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_COST_ATTENTIONROUTE_H
#define PARTITA_PASSES_ANALYSIS_COST_ATTENTIONROUTE_H

#include "dialects/NN/IR/AttentionSizes.h"
#include "passes/Analysis/Cost/LaunchShape.h"
#include "runtime/kernels/cuda/AttentionSupport.h"

namespace partita::cost {

/// Returns the sizes of a launch of nn.attention or nn.attention_grad.
nn::AttentionSizes attentionSizesOf(const LaunchShape &shape);
kernels::AttentionProblem attentionProblemOf(const LaunchShape &shape);
kernels::AttentionPass attentionPassOf(const LaunchShape &shape);

/// Returns what the runtime will choose for a launch of nn.attention or
/// nn.attention_grad on a GPU of this compute capability (90 for 9.0). It
/// assumes aligned tensors.
kernels::CudnnChoice attentionRoute(const LaunchShape &shape,
                                    int computeCapability);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_COST_ATTENTIONROUTE_H
