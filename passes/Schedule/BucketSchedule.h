//===- BucketSchedule.h - When buckets are synchronized ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Places the reduction, the update and the all-gather of each bucket among the
// operations of a worker's step, with the events that order them.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_BUCKETSCHEDULE_H
#define PARTITA_PASSES_SCHEDULE_BUCKETSCHEDULE_H

#include "passes/Schedule/SyncLowering.h"

namespace partita {

/// The order of communication, on which all ranks agree.
struct CommunicationOrder {
  /// Collectives are waited for where their result is used, not at once.
  bool overlap = true;
  /// With `overlap`: buckets arrive while the next step computes.
  bool overlapSteps = true;
  /// With `overlap`: the order in which buckets are sent and updated.
  std::vector<BucketTask> tasks;
};

class BucketSchedule {
public:
  BucketSchedule(ScheduleBuilder &out, const ClassMemory &memory,
                 const CommunicationOrder &order);

  /// Before the first use of a variable or its gradient, waits for what the
  /// previous step has left in flight of its bucket.
  void await(llvm::StringRef variable);
  /// Issues the tasks that are ready after operation `index`, up to which there
  /// are so many other `collectives`.
  void advance(int64_t index, int64_t collectives);
  /// Issues the rest. Returns the events that the step's end has to wait for.
  llvm::SmallVector<int64_t> finish();

private:
  SyncLowering lower(size_t number) { return {out, buckets[number], number}; }
  mlir::Value view(size_t number, llvm::StringRef what, int64_t begin);
  void send(size_t number);
  void update(size_t number, spmd::Stream stream);
  void gather(size_t number);
  void updateInBackground(size_t number);
  void updateInStep(size_t number);
  void finishWithNorm();
  mlir::Value sumSquares(GradientNorm &norm);
  /// One bucket for each communicator with servers.
  llvm::SmallVector<size_t> firstServed() const;

  ScheduleBuilder &out;
  const ClassMemory &memory;
  llvm::ArrayRef<Bucket> buckets;
  bool overlap, overlapSteps;
  /// What updates multiply gradients by, or null.
  mlir::Value factor;
  /// Tasks not yet issued, and buckets to be updated at the end of the step.
  llvm::ArrayRef<BucketTask> tasks;
  std::vector<size_t> deferred;
  /// The events after a bucket's reduction, and after its update in the
  /// background; the buckets for which the latter has been waited for.
  llvm::DenseMap<const Bucket *, int64_t> reduced, arrived;
  llvm::DenseSet<const Bucket *> awaited;
  llvm::SmallVector<int64_t> gathered;
  /// The current operation, and the last one the comm stream has waited for.
  int64_t here = -1, syncedAt = -1;
};

} // namespace partita

#endif // PARTITA_PASSES_SCHEDULE_BUCKETSCHEDULE_H
