//===- Timeline.h - When the tasks of buckets are issued --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Rank classes run different operations, but the members of a communicator must
// issue its collectives in the same order. So a task has the same place in all
// classes of a stage among the other tasks and among the collectives outside
// buckets, and within these bounds the time that suits each class.
//
//     compute:       f1      f2  f3      b3      b2      b1
//     comm:    g1 g2 g3          g3  g2  g1  s3      s2      s1
//
// A sharded parameter is gathered (g) a few buckets ahead of its use. A
// temporary bucket of gradients is freed a few sends (s) after its own.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_TIMELINE_H
#define PARTITA_PASSES_SCHEDULE_TIMELINE_H

#include "passes/Schedule/BufferAssignment.h"

namespace partita {

/// The number of temporary buckets that travel while the rank computes with
/// another. With one, a small bucket would leave no time for a large one.
constexpr size_t kBucketsInFlight = 2;

/// The order of communication, on which all ranks of a stage agree.
struct CommunicationOrder {
  /// Collectives are waited for where their result is used, not at once.
  bool overlap = true;
  /// With `overlap`: buckets arrive while the next step computes.
  bool overlapSteps = true;
  /// With `overlap`: the order in which buckets are sent and updated.
  std::vector<BucketTask> tasks;

  /// Whether updates run on the comm stream, at their place in `tasks`.
  bool updatesInBackground(const ClassMemory &memory) const {
    return overlap && overlapSteps && !memory.getNormBegin();
  }
};

/// Whether `op` communicates where it stands: not in a bucket.
bool isIssuedAlone(mlir::Operation *op);

/// The function of one class in a phase.
struct ClassFunction {
  mlir::func::FuncOp function;
  const ClassMemory *memory = nullptr;
};

/// A timeline for each of the functions of one phase. Tasks that are not in it
/// are left to the end of the step.
std::vector<Timeline> placeTasks(llvm::ArrayRef<ClassFunction> functions,
                                 const CommunicationOrder &order);

} // namespace partita

#endif // PARTITA_PASSES_SCHEDULE_TIMELINE_H
