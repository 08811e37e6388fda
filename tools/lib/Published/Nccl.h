//===- Nccl.h - Rings over nodes with several GPUs --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// An all-reduce around one ring through all GPUs, as NCCL 2 makes it: every
// message enters a node once, over its network card.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_PUBLISHED_NCCL_H
#define PARTITA_TOOLS_LIB_PUBLISHED_NCCL_H

#include <cstdint>

namespace partita::published {

/// Microseconds of a step of the ring between two GPUs of a node. NCCL's own
/// model of its latencies, protocol Simple (src/graph/tuning.cc, ring).
constexpr double kNvlinkStep = 3.4, kPcieStep = 5.7;

struct Ring {
  int64_t nodes = 1, perNode = 1;
  /// Bytes per second between nodes; links inside are assumed faster.
  double rate = 0;
  double insideStep = kPcieStep;
};

/// Seconds of an all-reduce of so many bytes: 2 (P - 1) / P of them over the
/// slowest link, and a latency of 8.4 us for the launch, 14 us for each of 2 n
/// steps between n nodes and the inner one for the others of 2 (P - 1).
double allReduceSeconds(const Ring &ring, double bytes);

} // namespace partita::published

#endif // PARTITA_TOOLS_LIB_PUBLISHED_NCCL_H
