//===- BufferAssignment.h - Where each value of a step lives ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Bufferization for partita-schedule-program: decides which tensor values share
// memory, and gives each an offset in the rank's arena. All offsets are fixed
// at compile time, so a step allocates nothing. The work is done once for each
// class, a set of ranks that run the same code on shards of the same shape.
//
// - A *storage* is a range of the arena that holds one or more values. It is
//   *fixed* if all functions of the class agree on its offset, as for a
//   parameter. ClassMemory lays these out. FunctionMemory places the others,
//   the *temporaries* of one function, by their lifetimes (ArenaPlanner.h).
// - A *bucket* is a set of parameters whose gradients are sent in one
//   collective. If ZeRO shards it, only the rank's shard is fixed. The whole
//   bucket is a temporary while it is gathered or its gradients are computed.
// - A *task* is one piece of work for a bucket: the *gather* of its parameters,
//   the *send* that reduces its gradients, or its update. Tasks are not
//   operations of the function. The *timeline* (Bucket.h), an input here, lists
//   them with the index of the operation after which each starts. A temporary
//   bucket lives until the compute stream has waited for its task.
// - A *target* is a value that has to end up in a certain place: a gradient, a
//   result, a variable's next value, or a message to another pipeline stage. It
//   is computed right there if possible, and copied there otherwise.
// - A *move* is a reshard. It communicates through a staging buffer (Moves.h).
// - A *fragment* is a part of a function that the schedule calls separately,
//   such as a stage's forward pass. In a *marked* function, each begins with an
//   spmd.begin operation, its *mark*. A *mailbox* is the buffer of a message
//   between pipeline stages.
// - A *ring* holds values that must stay live while other micro-batches run. It
//   has one copy of them, a *slot*, for each micro-batch that is live at once.
// - An *accumulator* holds the sum of an nn.accumulate over the micro-batches.
//
// The arena has these regions, from offset 0:
//
//     parameters, gradients,   each in bucket order, so that a bucket is one
//     optimizer state          range in each; 16-bit copies are parameters
//     other variables, accumulators, inputs, results, gradient norm
//     rings                    values saved for the backward pass and pipeline
//                              messages, per live micro-batch (Rings.h)
//     temporaries              all functions use the same bytes
//
// If each backward pass directly follows its forward pass, the saved values are
// ordinary temporaries, and the backward pass reuses their bytes.
//
// Values share a storage if one is a reshape of the other, or if an operation
// such as an all_reduce or a fused loop can overwrite an operand that is dead
// afterwards. In this @predict, each tensor has 1024 bytes:
//
//     operation             offset
//     %x (argument)              0   fixed: an input
//     %a = nn.matmul %x, %x   2048   a temporary
//     %b = nn.fused(%a)       2048   overwrites %a, in the same storage
//     %c = nn.matmul %b, %b   3072   a temporary that is live together with %b
//     %d = nn.matmul %c, %c   2048   a temporary that reuses the bytes of %b
//     %e = nn.matmul %d, %d   1024   shares the storage of %y
//     %y = nn.reshape %e      1024   fixed: the result, so nothing is copied
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_BUFFERASSIGNMENT_H
#define PARTITA_PASSES_SCHEDULE_BUFFERASSIGNMENT_H

#include "dialects/NN/IR/NNOps.h"
#include "dialects/SPMD/IR/Entries.h"
#include "dialects/SPMD/IR/LayerNames.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Schedule/Bucket.h"
#include "passes/Schedule/Fragments.h"
#include "passes/Schedule/InPlaceSums.h"
#include "passes/Schedule/Moves.h"
#include "passes/Schedule/Overlap.h"
#include "passes/Schedule/Rings.h"
#include "llvm/ADT/StringSet.h"
#include <map>
#include <vector>

namespace partita {

/// A range of the arena and how long it is needed.
struct Storage {
  spmd::Purpose purpose = spmd::Purpose::temporary;
  std::string name;
  int64_t bytes = 0;
  /// The indices of the first and the last operation that use it.
  int64_t first = 0;
  int64_t last = 0;
  /// The byte offset in the arena. A temporary has -1 until it is placed.
  int64_t offset = -1;
  /// Storages that one collective sends together must be adjacent, so they are
  /// placed as a group. These are the group's index, or -1 for none, and the
  /// byte offset within the group.
  int group = -1;
  int64_t groupOffset = 0;
  /// The type of the unsharded tensor and its layout, where they are known.
  mlir::Type global;
  dist::LayoutAttr layout;
  /// For an input or a result, the attributes that describe its values, such as
  /// the index that the loss ignores.
  mlir::DictionaryAttr description;
  /// Set if the rank holds only a shard of the bucket. `offset` is then where
  /// that shard begins.
  spmd::ShardAttr shard;

  /// The fragments and the pipeline channel that use a temporary. The fragments
  /// are recorded only in functions that spmd.begin operations divide.
  RingUsers users;

  /// Whether it has an offset. Until FunctionMemory::place runs, only fixed
  /// storages have one. Afterwards this is true of placed temporaries too.
  bool isFixed() const { return offset >= 0; }
  /// Whether this is an ordinary temporary: not fixed, in no group and no
  /// mailbox. Only such a storage may be overwritten in place or given a
  /// target's offset.
  bool isFree() const { return !isFixed() && group < 0 && users.channel < 0; }
};

/// The facts about a parameter's gradient that all classes share. Buckets are
/// formed from these, because all ranks of a collective must put the same
/// gradients into it.
struct GradientFacts {
  /// Its position in the order in which gradients become ready. If the classes
  /// differ, this is the latest of their positions.
  int64_t order = 0;
  /// The parameter, and its 16-bit copy or null.
  nn::VariableOp variable, copy;
  /// If the optimizer's moments have 8 bits, the variables with their scales.
  llvm::SmallVector<llvm::StringRef, 2> scales;
  /// Its size in the class where it is largest.
  int64_t bytes = 0;
  /// The id of the nn.accumulate that produces it, if any.
  std::optional<int64_t> accumulator = {};
  /// The fragment that completes it, if spmd.begin operations divide the step.
  size_t fragment = 0;
};

/// What the memory of a class depends on beside its functions.
struct ClassFacts {
  dist::GridAttr grid;
  /// Any one rank of the class, and its pipeline rank. All ranks of a class
  /// have shards of the same sizes and equally many parameter servers.
  int64_t rank = 0, pipeRank = 0;
  /// The number of parameter servers in the program.
  int64_t servers = 0;
  /// The number of elements in the staging buffer of each reshard.
  StagingSizes staging;
  llvm::StringMap<GradientFacts> gradients;
  /// The frozen parameters that are sharded, in the order of their first use.
  std::vector<nn::VariableOp> frozen;
  /// The names of the inputs and variables that any class of the same pipeline
  /// rank uses. Every class must have a place for these, even one that does not
  /// use them, because the runtime asks each class where they lie.
  const llvm::StringSet<> *lasting = nullptr;
  /// Entries, the programs for different input shapes, share their training
  /// state. If another entry has laid the state out, this is the layout to
  /// keep.
  std::optional<spmd::StateLayout> leader;
};

/// The rules for dividing gradients into buckets.
struct BucketSizes {
  /// A bucket takes no more gradients once it has this many bytes.
  int64_t bytes = 0;
  /// Whether the last gradient to become ready starts a new bucket. No
  /// computation is left to hide its collective, so that one should be small.
  bool separatesLast = false;
};

/// Offsets that all functions of a class agree on.
class ClassMemory {
public:
  /// Lays out variables, gradients and inputs. `step` may be null.
  ClassMemory(mlir::ModuleOp module, mlir::func::FuncOp step,
              llvm::ArrayRef<mlir::func::FuncOp> functions, ClassFacts facts,
              const BucketSizes &bucketSizes);

  /// `getBuckets` returns the buckets of trained parameters. In
  /// `getAllBuckets`, those of frozen parameters and of 16-bit copies follow
  /// them.
  llvm::ArrayRef<Bucket> getBuckets() const {
    return getAllBuckets().take_front(numTrained);
  }
  llvm::ArrayRef<Bucket> getAllBuckets() const { return buckets; }
  /// The part of a tensor that a rank of the class has.
  mlir::RankedTensorType localType(dist::LayoutAttr layout,
                                   mlir::RankedTensorType type) const;
  /// The bucket of a parameter or of optimizer state, or null.
  const Bucket *bucketOf(llvm::StringRef variable) const;
  Storage variable(llvm::StringRef name) const;
  /// `gradient` returns where a parameter's gradient is computed, unless that
  /// is a temporary bucket. `reducedGradient` returns where the update reads
  /// it.
  Storage gradient(llvm::StringRef name) const;
  Storage reducedGradient(llvm::StringRef name) const;
  Storage accumulator(int64_t id) const;
  /// The gradients that a function computes in temporary buckets, by the name
  /// of their parameter.
  llvm::StringMap<mlir::Value>
  temporaryGradients(mlir::func::FuncOp function) const;
  Storage input(mlir::func::FuncOp function, unsigned i) const;
  Storage result(llvm::StringRef function, llvm::StringRef name) const;
  /// Returns what other entries need in order to lay out their state alike.
  spmd::StateLayout describeState() const;

  /// Where the scalars of GradientNorm.h lie, if the step needs them.
  std::optional<int64_t> getNormBegin() const { return normBegin; }
  /// The size of the fixed regions, which come before the rings and
  /// temporaries.
  int64_t getPersistentBytes() const { return persistentBytes; }
  int64_t temporariesBegin(mlir::func::FuncOp function) const;
  /// The number of elements in the staging buffer of `move`, which must not be
  /// an spmd.slice.
  int64_t stagingElements(spmd::ReshardOp move) const {
    return facts.staging.lookup(move.getReshard());
  }

private:
  void formBuckets(mlir::func::FuncOp step, const BucketSizes &bucketSizes);
  void formFrozenBuckets();
  /// Adds the bucket with the 16-bit copies of bucket `number`, if it has
  /// copies. `findOwners` must have run.
  void formCopyBucket(size_t number);
  /// Notes who owns the shards of a complete bucket: its ranks or servers.
  void findOwners(Bucket &bucket, mlir::ModuleOp module) const;
  void placeBuckets();
  void placeVariables(mlir::ModuleOp module);
  void placeAccumulators(mlir::func::FuncOp step);
  void placeInputs(llvm::ArrayRef<mlir::func::FuncOp> functions);
  void placeResults(mlir::func::FuncOp function);
  /// Appends `bytes` bytes to the fixed regions, and returns their offset.
  int64_t take(int64_t bytes);

  ClassFacts facts;
  std::vector<Bucket> buckets;
  size_t numTrained = 0;
  std::map<std::string, Storage> variables, gradients, gradientShards, inputs,
      results;
  llvm::DenseMap<int64_t, Storage> accumulators;
  std::map<std::string, size_t> bucketOfVariable;
  std::optional<int64_t> normBegin;
  int64_t stateBytes = 0, persistentBytes = 0, predictionsEnd = 0;
};

/// Where the values of one function live. Construct it, call `reserve`, place
/// the rings, and then call `place`. Offsets are valid only after that.
class FunctionMemory {
public:
  /// Decides which values share memory, and for how long. With `overlap`, a
  /// collective runs beside the computation until its result is first used, and
  /// its buffers stay live that long.
  FunctionMemory(mlir::func::FuncOp function, const ClassMemory &memory,
                 Timeline timeline, bool overlap);

  /// Moves into `rings` the storages that stay live while other micro-batches
  /// run, or that may be offloaded. The rings grow as needed.
  void reserve(Rings &rings);
  /// Gives offsets to the storages in rings, and places the other temporaries
  /// from offset `begin` on. Returns the offset at which these end.
  int64_t place(int64_t begin);
  /// The ranges that `place` has given out: temporaries, and groups of them.
  std::vector<Storage *> getTemporaries();

  mlir::func::FuncOp getFunction() const { return function; }
  const FragmentMap &getFragments() const { return fragments; }
  const Timeline &getTimeline() const { return timeline; }

  /// The storage of a value.
  int storageOf(mlir::Value value) const {
    return storageOfValue.lookup(value);
  }
  const Storage &get(int storage) const { return storages[storage]; }
  /// Byte offset of a storage in the arena.
  int64_t offsetOf(int storage) const;

  /// A copy that is needed because a value cannot be computed in place. It
  /// copies `from` into the storage `to`, after the operation with the index
  /// `after`, or at the start of the function if that is -1.
  struct CopyStep {
    int64_t after;
    mlir::Value from;
    int to;
  };
  const std::vector<CopyStep> &getCopies() const { return copies; }

  /// The runs of consecutive all_reduce operations that are issued as one
  /// collective. Maps the first of each run to all its members, itself
  /// included.
  const llvm::DenseMap<mlir::Operation *,
                       llvm::SmallVector<mlir::Operation *>> &
  getJoint() const {
    return joint;
  }

  /// The storage of the staging buffer of `move`, which must not be a slice.
  int stagingOf(mlir::Operation *move) const {
    return stagingOfMove.lookup(move);
  }

  /// The storage that a send leaves its value in, or a receive finds it in.
  int mailboxOf(mlir::Operation *end) const { return mailboxes.lookup(end); }

  /// Returns the temporary bucket that `task` gathers into or sends from. The
  /// task must have one, that is, its `group` must not be -1.
  const Storage &bucketOf(const TimedTask &task) const {
    return groups[task.group];
  }
  Storage &bucketOf(const TimedTask &task) { return groups[task.group]; }
  /// Notes that the gather with the index `task` in the timeline is issued
  /// before the function begins, and moves its bucket to `offset`.
  void takePrefetched(size_t task, int64_t offset);
  /// Adds a prefetch to the timeline: a task that does the gather `task` early,
  /// for the next forward call. It is issued right after the task `after`. Both
  /// arguments are indices into the timeline.
  void addPrefetch(size_t task, size_t after);
  /// Whether `op` is an nn.accumulate whose sum over micro-batches is sharded
  /// by ZeRO. It then adds nothing itself, and only puts this micro-batch's
  /// gradient into a temporary bucket.
  bool isShardedSum(mlir::Operation *op) const {
    return shardedSums.contains(op);
  }
  const InPlaceSums &getInPlaceSums() const { return inPlaceSums; }

  /// The name of the layer that `op` belongs to. It ends in ".recomputed" for a
  /// recomputed operation, and otherwise in ".grad" after the forward pass.
  std::string nameOf(mlir::Operation *op) const;
  /// The name of the input, variable or layer whose value `move` reshards.
  std::string sourceOf(spmd::ReshardOp move) const;

  /// The index at which the compute stream waits for `collective`.
  int64_t arrivalOf(mlir::Operation *collective) const {
    return arrivals.arrivalOf(collective);
  }
  /// The index of `op` in the function's body.
  int64_t indexOf(mlir::Operation *op) const { return arrivals.indexOf(op); }

private:
  /// Lets `value` live in `storage`, which then lasts until its last use.
  void put(mlir::Value value, int storage);
  /// Adds a group for each task that works on a temporary bucket, and sets the
  /// task's `group` to its index.
  void addTemporaryBuckets();
  /// Returns a storage within a temporary bucket: for the parameter if `kind`
  /// is `gather`, and for its gradient if it is `send`.
  Storage member(TimedTask::Kind kind, llvm::StringRef parameter,
                 size_t fragment = 0) const;
  void assignStorages();
  void assignSum(nn::AccumulateOp sum);
  void assignInsert(nn::InsertSliceOp insert);
  void assignFused(mlir::Operation *op, int64_t i);
  void joinCollectives();
  void bindTargets();
  void bindResults();
  bool staysIn(mlir::Value value, size_t fragment) const;
  bool bind(mlir::Value value, const Storage &target);
  void computeLifetimes();
  void bindMailboxes();
  void findUsers();
  /// Returns the saved values that the plan may offload, the largest first.
  std::vector<const Storage *> findOffloadable(Rings &rings);
  int addStorage(const Storage &storage);
  int addTemporary(mlir::Value value, llvm::StringRef name);
  void assignMove(spmd::ReshardOp move);
  int64_t lastUseOf(mlir::Value value) const {
    return arrivals.lastUseOf(value);
  }
  bool canReplace(mlir::Value next, const Storage &variable) const;

  mlir::func::FuncOp function;
  const ClassMemory &memory;
  Timeline timeline;
  FragmentMap fragments;
  std::vector<Storage> storages;
  /// One storage for each group: joined all-reduces, or a temporary bucket.
  std::vector<Storage> groups;
  /// The group of each temporary bucket, by kind of task, bucket and fragment.
  std::map<std::tuple<TimedTask::Kind, const Bucket *, size_t>, int>
      groupOfBucket;
  llvm::StringMap<mlir::Value> temporaryGradients;
  llvm::DenseSet<mlir::Operation *> shardedSums;
  InPlaceSums inPlaceSums;
  std::vector<CopyStep> copies;
  llvm::DenseMap<mlir::Value, int> storageOfValue;
  /// Numbers the operations, and says when each collective *arrives*: the index
  /// at which the compute stream waits for its result (Overlap.h).
  Arrivals arrivals;
  llvm::DenseMap<mlir::Operation *, int> stagingOfMove, mailboxes;
  /// For each storage in a ring, that ring and the byte offset within a slot.
  llvm::DenseMap<const Storage *, std::pair<const Ring *, int64_t>> inRings;
  llvm::DenseMap<mlir::Operation *, llvm::SmallVector<mlir::Operation *>> joint;
  std::map<std::string, int> fixedStorages;
  llvm::DenseSet<mlir::Value> targets;
  /// The storages that have no fixed place and are in no group.
  std::vector<int> temporaries;
};

/// Whether `value` has one use, and so has each value that it is a reshape of.
/// That one user may then overwrite it.
bool hasOneReader(mlir::Value value);

/// Returns the rank's own gradient for `update`, before its bucket is reduced:
/// the operand of the bucketed all_reduce if there is one, and otherwise the
/// update's operand.
mlir::Value localGradient(mlir::Operation *update);

/// Whether `reduce` reduces a gradient that only its update uses, so that it
/// can go into a bucket.
bool isBucketed(spmd::AllReduceOp reduce);

/// Whether the result of `reduce` is only returned, so that no operation waits
/// for it. This is never true in a pipeline or in a function.
bool isReturnedOnly(spmd::AllReduceOp reduce);

/// Reports an error that names the largest buffer if an arena has 2^48 bytes or
/// more. Offsets from there on denote host memory.
mlir::LogicalResult verifyArenas(mlir::ModuleOp module);

using spmd::locationName;

} // namespace partita

#endif // PARTITA_PASSES_SCHEDULE_BUFFERASSIGNMENT_H
