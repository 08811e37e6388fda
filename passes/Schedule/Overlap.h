//===- Overlap.h - What runs while ranks communicate -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Hides communication behind computation. A rank has a compute stream and a
// comm stream, which run concurrently. This file decides what is issued on them
// in which order. All ranks must issue their collectives in the same order, so
// it is fixed at compile time, from the times that the cost model predicts.
//
// A collective whose result the step needs starts at its position in the
// function. The compute stream waits for it before the first use of the result,
// which is called its *arrival*. `orderForOverlap` moves independent operations
// in between, for about as long as the collective takes:
//
//     %s = spmd.all_reduce sum %x        %s = spmd.all_reduce sum %x
//     %r = nn.relu %s               =>   %u = nn.exp %x
//     %t = nn.sigmoid %r                 %r = nn.relu %s   // %s arrives here
//     %u = nn.exp %x                     %t = nn.sigmoid %r
//
// Gradients are reduced in *buckets*, each with two *tasks*. The *send* reduces
// the gradients, and can start once the last of them is ready (wait-free
// backpropagation, Zhang et al., ATC'17, section 3.1). The *update* runs the
// optimizer, and fetches the new parameters if other ranks own them. Of the
// tasks that are ready, `orderTasks` prefers the one whose parameters the next
// step needs first (Jayarajan et al., MLSys'19; Peng et al., SOSP'19).
//
// For example, the backward pass completes bucket 0 (the last layer), then 1,
// then 2 (the first layer). On a slow link, 1 and 2 are both ready before 0 has
// been sent. With s for a send and u for an update, the orders are:
//
//     without priorities:   s0 s1 s2 u0 u1 u2
//     with priorities:      s0 s2 u2 s1 u1 u0
//
// With priorities, the next step can run its first layer during s1.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_OVERLAP_H
#define PARTITA_PASSES_SCHEDULE_OVERLAP_H

#include "dialects/Dist/Machine/MachineAttribute.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/SPMD/IR/PhaseName.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Analysis/Cost/OpCost.h"
#include "llvm/ADT/MapVector.h"
#include <map>
#include <vector>

namespace partita {

/// Says when the results of a function's collectives are needed. Times are the
/// indices of operations in the function's body.
class Arrivals {
public:
  /// Without `overlap` every result is needed at once.
  Arrivals(mlir::func::FuncOp function, bool overlap);

  /// The index of `op` in the body.
  int64_t indexOf(mlir::Operation *op) const { return index.lookup(op); }
  /// The index of the first operation that uses the result of `collective`, not
  /// counting reshapes, or of the terminator if there is none. Without overlap,
  /// or with `spmd.at_once`, it is the collective's own index. A reshard for a
  /// function's caller arrives early, so that its buffers can be reused.
  int64_t arrivalOf(mlir::Operation *collective) const;
  /// The index of the operation after which the results of `producer` are
  /// available. Null stands for an argument of the function, and gives -1.
  int64_t readyAt(mlir::Operation *producer) const {
    if (!producer)
      return -1;
    return spmd::isCollective(producer) ? arrivalOf(producer)
                                        : indexOf(producer);
  }
  /// The index of the last operation that needs the bytes of `value`. Reshapes
  /// and all-reduces pass those bytes on to their results, and other
  /// collectives may read them until they arrive.
  int64_t lastUseOf(mlir::Value value) const;

private:
  int64_t firstUseOf(mlir::Value value) const;

  bool overlap;
  int64_t end = 0;
  llvm::DenseMap<mlir::Operation *, int64_t> index, deadlines;
};

/// Returns the value that `value` is a reshape of, through any number of
/// reshapes, or else `value` itself.
mlir::Value rootOf(mlir::Value value);

/// The indices of the first and the last operation of a step that use or assign
/// a variable.
struct VariableUse {
  int64_t first = INT64_MAX;
  int64_t last = -1;
};
std::map<std::string, VariableUse> variableUses(mlir::func::FuncOp step,
                                                const Arrivals &arrivals);

/// The parameter that an update changes, and its optimizer state.
llvm::SmallVector<llvm::StringRef> variablesOf(mlir::Operation *update);

/// The device and the link of a rank, nominal ones by default.
struct Speeds {
  cost::DeviceKind device = *cost::findDeviceKind("cpu-core");
  cost::AlphaBeta link = cost::findLinkKind("ethernet-1")->cost;

  /// Seconds that `op` occupies the compute stream.
  double computeSeconds(mlir::Operation *op) const {
    return cost::opSeconds(op, device);
  }
};

/// Returns the device and the link that a rank has on the module's machine.
Speeds speedsOnMachine(mlir::ModuleOp module, int64_t rank);

/// Reorders a function so that independent operations run between a collective
/// and the first use of its result. The collectives keep their relative order.
/// There are four reorderings, in this sequence:
///
/// 1. `sinkLate` moves to the end of the step what is not needed earlier: new
///    running statistics, for example, and matmuls that compute a gradient from
///    all-gathered operands (`dist.factors`). It goes first so that the others
///    do not try to hide waits which it removes from the middle of the step.
/// 2. `prefetchSavedShards` starts the backward pass's all-gathers of saved
///    activations earlier. No other reordering moves a collective.
/// 3. `deferWeightGradients` moves matmuls for weight gradients later, to just
///    after a backward collective that no matmul overlaps. It follows 2 so that
///    it spends no matmul on an all-gather that 2 has hidden.
/// 4. `fillBefore` moves independent operations earlier, to just before an
///    operation that would still wait. It goes last, and so covers only the
///    time that the others have left exposed.
///
/// Reorderings 2 and 3 serve sequence parallelism.
void orderForOverlap(mlir::func::FuncOp function, const Speeds &speeds);

/// One of the two tasks of a bucket.
struct BucketTask {
  size_t bucket = 0;
  /// True for the send of the gradients. False for the update, which includes
  /// fetching the parameters from their owners.
  bool sends = true;

  bool operator==(const BucketTask &other) const {
    return bucket == other.bucket && sends == other.sends;
  }
};

/// The facts about one bucket that the order of the tasks depends on.
struct TaskFacts {
  /// The indices of the operation that completes the gradients, and of the last
  /// one that reads the parameters.
  int64_t ready = 0, lastRead = 0;
  /// The index of the first operation of a step that needs the parameters.
  int64_t need = 0;
  /// Bytes sent for the gradients, and for the parameters afterwards.
  int64_t gradientBytes = 0, parameterBytes = 0;
  /// Whether the gradients occupy a temporary until they are sent. Such a send
  /// goes before other tasks, to free that memory.
  bool isUrgent = false;
};

/// Returns the order in which the buckets' tasks are issued on the comm stream.
/// With `priorities`, it simulates the step at several compute speeds, and
/// takes the order that does best over all of them. Without, tasks go as they
/// become ready, and a send goes before an update if both are.
std::vector<BucketTask> orderTasks(mlir::func::FuncOp step,
                                   llvm::ArrayRef<TaskFacts> buckets,
                                   const Speeds &speeds, bool priorities);

} // namespace partita

#endif // PARTITA_PASSES_SCHEDULE_OVERLAP_H
