//===- LoopOverlap.h - Overlap between the calls of a schedule --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A backward call ends with the reduce-scatters of its last gradients, and the
// next forward call begins with the all-gathers of its first parameters. To
// keep the compute stream busy, the gathers (g) go first, and the sends (s) run
// on into the next call:
//
//     compute:  b3   b2        b1  | f1   f2   f3
//     comm:          s3 g1 g2  s2    s1   g3
//
// Their buckets are moved to the bytes that the computation needs last. Such
// bytes are usually free, as memory peaks between the two passes. The arena
// never grows: a gather that finds no room stays in the forward call.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_LOOPOVERLAP_H
#define PARTITA_PASSES_SCHEDULE_LOOPOVERLAP_H

#include "passes/Schedule/Timeline.h"

namespace partita {

/// The placed functions of a class whose forward and backward calls alternate.
struct LoopMemory {
  /// Of the repeated calls, and of the last ones.
  FunctionMemory *loop = nullptr, *last = nullptr;
  /// The range of the arena that their temporaries take.
  int64_t begin = 0, end = 0;
};

/// Plans the prefetches of the classes of one stage, which must agree on them,
/// and moves the buckets that are in flight between two calls.
void overlapCalls(llvm::ArrayRef<LoopMemory> classes);

} // namespace partita

#endif // PARTITA_PASSES_SCHEDULE_LOOPOVERLAP_H
