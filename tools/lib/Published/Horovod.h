//===- Horovod.h - Horovod's training steps ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Gradients fused by a background thread and summed around a ring, while the
// backward pass goes on.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_PUBLISHED_HOROVOD_H
#define PARTITA_TOOLS_LIB_PUBLISHED_HOROVOD_H

#include "tools/lib/Published/Nccl.h"
#include "tools/lib/Published/Networks.h"

namespace partita::published {

/// Horovod's defaults of 2017: the thread sleeps for 5 ms, a fused buffer has
/// 64 MB.
constexpr double kCycle = 5e-3, kFusion = 64 * 1024.0 * 1024;

/// Seconds of a step, simulated; `computeSeconds` are those of one GPU.
double horovodSeconds(const Network &network, double computeSeconds,
                      const Ring &ring);

} // namespace partita::published

#endif // PARTITA_TOOLS_LIB_PUBLISHED_HOROVOD_H
