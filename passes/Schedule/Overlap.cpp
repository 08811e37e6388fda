//===- Overlap.cpp - What runs while ranks communicate --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Overlap.h has the terms and examples. The file has three parts: the arrivals
// of collectives, the order of operations, and the order of the buckets' tasks.
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Overlap.h"
#include "dialects/Dist/IR/DistDialect.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/Recomputed.h"
#include "dialects/SPMD/IR/HostResults.h"
#include "passes/Analysis/Simulator/StepSketch.h"
#include "passes/Schedule/BufferAssignment.h"
#include "passes/Schedule/Moves.h"

using namespace mlir;
using namespace partita;

namespace {

/// A search for operations to overlap with a collective looks at no more than
/// this many.
constexpr int kWindow = 64;

/// Whether `op` launches no kernel at its position in the function.
bool isSilent(Operation *op) {
  return isa<nn::ReadOp, nn::ReshapeOp, nn::AssignOp, nn::ConstantOp>(op) ||
         nn::isUpdate(op) || op->hasTrait<OpTrait::IsTerminator>();
}

/// Whether `op` is a collective whose result the computation waits for. An
/// all-reduce that only feeds updates or the function's results is not.
bool isWaitedFor(Operation *op) {
  auto reduce = dyn_cast<spmd::AllReduceOp>(op);
  if (!reduce)
    return spmd::isCollective(op);
  return !llvm::all_of(reduce.getY().getUsers(), [](Operation *user) {
    return nn::isUpdate(user) || user->hasTrait<OpTrait::IsTerminator>();
  });
}

int64_t bytesOf(Operation *op) {
  int64_t bytes = 0;
  for (Value operand : op->getOperands())
    bytes += nn::byteSize(nn::tensorType(operand));
  for (Value result : op->getResults())
    bytes += nn::byteSize(nn::tensorType(result));
  return bytes;
}

} // namespace

Speeds partita::speedsOnMachine(ModuleOp module, int64_t rank) {
  std::optional<cost::Machine> machine = cost::figuresOf(module);
  if (!machine)
    return {};
  cost::DevicesInUse used(module, *machine);
  int64_t device =
      size_t(rank) < used.ofRanks.size() ? used.ofRanks[rank] : rank;
  return {used.machine.groups[cost::placeOf(used.machine, device).group].kind,
          used.machine.linkOf(cost::ranksOf(module)).cost};
}

Value partita::rootOf(Value value) {
  while (auto reshape = value.getDefiningOp<nn::ReshapeOp>())
    value = reshape.getX();
  return value;
}

//===----------------------------------------------------------------------===//
// Arrivals
//===----------------------------------------------------------------------===//

Arrivals::Arrivals(func::FuncOp function, bool overlap) : overlap(overlap) {
  for (auto [i, op] : llvm::enumerate(function.front())) {
    index[&op] = i;
    end = i;
  }
  if (!nn::compilesToFunction(function))
    return;
  // Nothing reads a returned gradient, and a second copy of the model would
  // pile up in the buffers of their reshards. So each arrives when the large
  // one after the next begins.
  SmallVector<Operation *> older, newer;
  for (auto move : function.getOps<spmd::ReshardOp>()) {
    if (!spmd::isCollective(move) || firstUseOf(move.getY()) != end)
      continue;
    if (!nn::isSmallGradient(move.getGlobalType())) {
      for (Operation *each : older)
        deadlines[each] = indexOf(move);
      older = std::exchange(newer, {});
    }
    newer.push_back(move);
  }
}

int64_t Arrivals::firstUseOf(Value value) const {
  int64_t first = end;
  for (Operation *user : value.getUsers())
    first = std::min(first, isa<nn::ReshapeOp>(user)
                                ? firstUseOf(user->getResult(0))
                                : indexOf(user));
  return first;
}

int64_t Arrivals::arrivalOf(Operation *collective) const {
  if (!overlap || collective->hasAttr(spmd::kAtOnceAttr))
    return indexOf(collective);
  auto deadline = deadlines.find(collective);
  return deadline != deadlines.end() ? deadline->second
                                     : firstUseOf(collective->getResult(0));
}

int64_t Arrivals::lastUseOf(Value value) const {
  int64_t last = value.getDefiningOp() ? indexOf(value.getDefiningOp()) : 0;
  // On a rank with empty shards, the result of an all-reduce may have no user.
  // Its bytes are still in use until it arrives.
  if (auto reduce = value.getDefiningOp<spmd::AllReduceOp>())
    last = arrivalOf(reduce);
  for (Operation *user : value.getUsers()) {
    // A large result of @predict is assembled in host memory, by an nn.concat
    // of chunks. Each chunk is copied to the host where it is defined, so that
    // concat does not keep it live.
    if (spmd::isHostResult(user))
      continue;
    last = std::max(last, indexOf(user));
    if (isa<nn::ReshapeOp, spmd::AllReduceOp>(user))
      last = std::max(last, lastUseOf(user->getResult(0)));
    // A collective reads its operand until it arrives, with one exception. A
    // halo exchange with `spmd.strips` never builds its whole result: each user
    // is a slice, or *strip*, that is unpacked separately. If this rank has no
    // such user, nothing reads the operand after it has been packed.
    if (spmd::isCollective(user) &&
        !(isUnpackedInStrips(user) && user->use_empty()))
      last = std::max(last, arrivalOf(user));
  }
  return last;
}

std::map<std::string, VariableUse>
partita::variableUses(func::FuncOp step, const Arrivals &arrivals) {
  std::map<std::string, VariableUse> uses;
  for (auto read : step.getOps<nn::ReadOp>()) {
    if (read.getValue().use_empty())
      continue;
    VariableUse &use = uses[read.getVariable().str()];
    for (Operation *user : read.getValue().getUsers())
      use.first = std::min(use.first, arrivals.indexOf(user));
    use.last = std::max(use.last, arrivals.lastUseOf(read.getValue()));
  }
  for (auto assign : step.getOps<nn::AssignOp>()) {
    VariableUse &use = uses[assign.getVariable().str()];
    use.first = std::min(use.first, arrivals.indexOf(assign));
    use.last = std::max(use.last, arrivals.indexOf(assign));
  }
  return uses;
}

SmallVector<StringRef> partita::variablesOf(Operation *update) {
  SmallVector<StringRef> names = {nn::updatedVariable(update)};
  llvm::append_range(names, nn::updatedStates(update));
  return names;
}

//===----------------------------------------------------------------------===//
// The order of operations
//===----------------------------------------------------------------------===//

/// Whether `op` is a kernel with small operands and results, such as one that
/// computes the next running statistics of a batch norm.
static bool makesSmallValue(Operation *op) {
  constexpr int64_t kMost = 64 << 10;
  return op->getNumResults() > 0 && !isSilent(op) && bytesOf(op) <= kMost;
}

using Operations = llvm::DenseSet<Operation *>;

/// The operations that add to one accumulator in turn. Their order decides the
/// rounding, and so they stay where they are.
static Operations findOrderedTerms(func::FuncOp function) {
  Operations ordered;
  for (auto sum : function.getOps<nn::AccumulateOp>())
    if (auto found = matchInPlaceSum(sum); found && found->terms.size() > 1)
      for (OpResult term : found->terms)
        ordered.insert(term.getOwner());
  return ordered;
}

/// Moves two kinds of operation to the end of the step, just before the
/// updates. The first kind has `dist.factors`: it computes a weight's gradient
/// from all-gathered operands. The second is small, and its results are not
/// needed earlier, such as new running statistics. The compute stream then does
/// not stop in mid-step for the collectives that they depend on.
static void sinkLate(func::FuncOp function, const Operations &immovable) {
  Block &block = function.front();
  bool waits = llvm::any_of(block, [](Operation &op) {
    return isWaitedFor(&op) || op.hasAttr(dist::kFactorsAttr);
  });
  // Nothing is moved in a pipeline, where other micro-batches run between an
  // operation and the end of the step.
  if (!waits || isa<spmd::BeginOp>(block.front()))
    return;
  Operation *end = block.getTerminator();
  for (Operation &op : block)
    if (nn::isUpdate(&op)) {
      end = &op;
      break;
    }
  SmallVector<nn::AssignOp> assigns(function.getOps<nn::AssignOp>());
  for (nn::AssignOp assign : assigns)
    if (assign->isBeforeInBlock(end) && !assign.isOfModel())
      assign->moveBefore(end);
  while (isa_and_nonnull<nn::AssignOp>(end->getPrevNode()))
    end = end->getPrevNode();
  // The walk goes backwards, so that users move before their producers are
  // looked at. An operation stays if any of its users stays, and collectives
  // always do.
  Operation *before = end->getPrevNode();
  while (before) {
    Operation *op = before;
    before = op->getPrevNode();
    bool isFree = llvm::none_of(op->getUsers(), [&](Operation *user) {
      return user->isBeforeInBlock(end);
    });
    bool shouldSink = op->hasAttr(dist::kFactorsAttr) ||
                      (makesSmallValue(op) && !op->use_empty() &&
                       llvm::none_of(op->getUsers(), [](Operation *user) {
                         auto reduce = dyn_cast<spmd::AllReduceOp>(user);
                         return nn::isUpdate(user) ||
                                (reduce && isBucketed(reduce)) ||
                                user->hasTrait<OpTrait::IsTerminator>();
                       }));
    if (!shouldSink || !isFree || spmd::isCollective(op) ||
        immovable.contains(op))
      continue;
    op->moveBefore(end);
    end = op;
  }
}

/// Whether a bucket waits for what `op` computes.
static bool makesGradient(Operation *op) {
  return llvm::any_of(op->getUsers(), [](Operation *user) {
    auto reduce = dyn_cast<spmd::AllReduceOp>(user);
    return reduce && isBucketed(reduce);
  });
}

/// Moves later operations before `op`, which waits for a collective, until they
/// take `seconds` in total. They must not depend on the results in `onTheWay`,
/// which have not arrived. The producers of bucketed gradients move only if
/// `movesGradients` is set, because sending their bucket could delay `op`.
static void fillBefore(Operation *op,
                       const llvm::DenseMap<Value, double> &onTheWay,
                       const Speeds &speeds, double seconds,
                       bool movesGradients, const Operations &immovable) {
  // The results of `op` and of the later operations that stay after it.
  llvm::DenseSet<Value> later(op->getResults().begin(), op->getResults().end());
  Operation *candidate = op->getNextNode();
  for (int i = 0; candidate && i < kWindow && seconds > 0; ++i) {
    if (isa<spmd::BeginOp, spmd::SendOp>(candidate))
      return;
    Operation *next = candidate->getNextNode();
    bool isFree =
        !spmd::isCollective(candidate) && !isa<nn::AssignOp>(candidate) &&
        !nn::isUpdate(candidate) && !immovable.contains(candidate) &&
        !candidate->hasTrait<OpTrait::IsTerminator>() &&
        !candidate->hasAttr(dist::kFactorsAttr) &&
        !nn::isRecomputed(candidate) && !nn::isDecoded(candidate) &&
        (movesGradients || !makesGradient(candidate)) &&
        llvm::none_of(candidate->getOperands(), [&](Value operand) {
          return later.contains(operand) || onTheWay.contains(rootOf(operand));
        });
    if (isFree && !(isSilent(candidate) && candidate->use_empty())) {
      candidate->moveBefore(op);
      seconds -= speeds.computeSeconds(candidate);
    } else {
      later.insert(candidate->getResults().begin(),
                   candidate->getResults().end());
    }
    candidate = next;
  }
}

/// True for an all-gather or a reduce-scatter of the backward pass whose tensor
/// has more than two dimensions, such as [batch, position, feature] under
/// sequence parallelism.
static bool reshardsPositions(Operation *op) {
  return isa<spmd::AllGatherOp, spmd::ReduceScatterOp>(op) &&
         nn::passOf(op) == nn::Pass::backward &&
         nn::shapeOf(op->getResult(0)).size() > 2;
}

/// Returns the first operation that reads what `op` computes, or null.
static Operation *firstReaderOf(Operation *op) {
  Operation *first = nullptr;
  for (Operation *user : op->getUsers()) {
    Operation *reader = isa<nn::ReshapeOp>(user) ? firstReaderOf(user) : user;
    if (reader && (!first || reader->isBeforeInBlock(first)))
      first = reader;
  }
  return first;
}

/// Under sequence parallelism, the backward pass all-gathers the activations
/// that the forward pass has saved as shards. This moves such a gather up to
/// the arrival of the previous collective, so that it overlaps the matmuls that
/// run before its own first use.
static void prefetchSavedShards(Block &block) {
  Operation *previous = nullptr;
  for (Operation &op : llvm::make_early_inc_range(block)) {
    if (isa<spmd::BeginOp>(op))
      previous = nullptr;
    if (!spmd::isCollective(&op))
      continue;
    Operation *before = std::exchange(previous, &op);
    if (!before || !reshardsPositions(before) || !reshardsPositions(&op) ||
        nn::passOf(op.getOperand(0)) != nn::Pass::forward ||
        !llvm::all_of(op.getUsers(), llvm::IsaPred<nn::MatmulOp>))
      continue;
    Operation *place = firstReaderOf(before);
    Operation *saved = op.getOperand(0).getDefiningOp();
    if (place && place->isBeforeInBlock(&op) && saved &&
        saved->isBeforeInBlock(place))
      op.moveBefore(place);
  }
}

/// Appends to `tail` what has to move if `op` moves after `place`: `op`, and
/// the reshapes and accumulations of its result that come before `place`.
/// Returns false unless the result only feeds weight updates after `place`.
static bool collectGradientTail(Operation *op, Operation *place,
                                SmallVectorImpl<Operation *> &tail) {
  if (op->isBeforeInBlock(place))
    tail.push_back(op);
  return llvm::all_of(op->getUsers(), [&](Operation *user) {
    if (isa<nn::ReshapeOp, nn::AccumulateOp>(user))
      return collectGradientTail(user, place, tail);
    auto reduce = dyn_cast<spmd::AllReduceOp>(user);
    return (reduce ? isBucketed(reduce) : nn::isUpdate(user)) &&
           place->isBeforeInBlock(user);
  });
}

/// If no matmul runs between a reshard of the backward pass and its first
/// reader, moves the preceding matmuls that compute weight gradients in
/// between, as Megatron-LM does. Only the updates need their results.
static void deferWeightGradients(Block &block, const Speeds &speeds,
                                 const Operations &immovable) {
  Operations deferred;
  for (Operation *op = &block.front(); op; op = op->getNextNode()) {
    Operation *reader = reshardsPositions(op) ? firstReaderOf(op) : nullptr;
    if (!reader ||
        std::any_of(op->getIterator(), reader->getIterator(),
                    [](Operation &each) { return isa<nn::MatmulOp>(each); }))
      continue;
    SmallVector<SmallVector<Operation *, 2>> candidates;
    double available = 0;
    Operation *before = op->getPrevNode();
    for (int i = 0; before && i < kWindow && !isa<spmd::BeginOp>(before);
         ++i, before = before->getPrevNode()) {
      SmallVector<Operation *, 2> tail;
      if (!isa<nn::MatmulOp>(before) ||
          nn::passOf(before) != nn::Pass::backward ||
          immovable.contains(before) || deferred.contains(before) ||
          !collectGradientTail(before, op, tail))
        continue;
      available += speeds.computeSeconds(before);
      candidates.push_back(std::move(tail));
    }
    // The matmuls should cover the time of the message. A reduce-scatter asks
    // for at most a third of their time, to leave some for the all-gather after
    // the next normalization.
    double seconds = speeds.link.message(
        double(std::max(nn::byteSize(nn::tensorType(op->getOperand(0))),
                        nn::byteSize(nn::tensorType(op->getResult(0))))));
    if (isa<spmd::ReduceScatterOp>(op))
      seconds = std::min(seconds, available / 3);
    for (ArrayRef<Operation *> tail : candidates) {
      if (seconds <= 0)
        break;
      seconds -= speeds.computeSeconds(tail.front());
      deferred.insert(tail.front());
      for (Operation *each : llvm::reverse(tail))
        each->moveAfter(op);
    }
  }
}

/// Keeps operations with large results from moving in the functions for
/// evaluation, prediction, and the update directions of Muon or Adafactor.
/// Computing them early would make them live longer, and these functions should
/// fit into the arena of the training step.
static void holdLargeResults(func::FuncOp function, Operations &immovable) {
  constexpr int64_t kLargeBytes = 16 << 20;
  std::optional<spmd::Phase> phase = spmd::phaseOf(function);
  if (phase != spmd::Phase::eval && phase != spmd::Phase::predict &&
      phase != spmd::Phase::directions)
    return;
  for (Operation &op : function.front())
    for (Value result : op.getResults())
      if (!isSilent(&op) && nn::byteSize(nn::tensorType(result)) >= kLargeBytes)
        immovable.insert(&op);
}

void partita::orderForOverlap(func::FuncOp function, const Speeds &speeds) {
  Operations immovable = findOrderedTerms(function);
  holdLargeResults(function, immovable);
  // Overlap.h lists the four reorderings, and the reasons for their sequence.
  //
  // The function for the update directions of Muon or Adafactor reads a
  // gradient with spmd.load_shard, and overwrites it with spmd.store_direction.
  // `sinkLate` follows only SSA uses, and could move the load past the store.
  if (spmd::phaseOf(function) != spmd::Phase::directions)
    sinkLate(function, immovable);
  prefetchSavedShards(function.front());
  deferWeightGradients(function.front(), speeds, immovable);
  // The rest walks the function with the predicted times, and calls
  // `fillBefore` wherever an operation would wait. `onTheWay` has the results
  // of the collectives in flight, and the seconds that each still needs.
  llvm::DenseMap<Value, double> onTheWay;
  for (Operation *op = &function.front().front(); op; op = op->getNextNode()) {
    if (!isa<nn::ReshapeOp>(op)) {
      double longest = 0;
      // `spmd.late` marks a small all-reduce, such as that of running
      // statistics, which GroupStatistics.cpp has postponed. While `op` waits
      // for one, no producer of a bucketed gradient may move before `op`.
      bool readsLateReduction = false;
      for (Value operand : op->getOperands()) {
        longest = std::max(longest, onTheWay.lookup(rootOf(operand)));
        Operation *source = rootOf(operand).getDefiningOp();
        readsLateReduction |= source && source->hasAttr(spmd::kLateAttr);
      }
      if (longest > 0)
        fillBefore(op, onTheWay, speeds, longest, !readsLateReduction,
                   immovable);
      for (Value operand : op->getOperands())
        onTheWay.erase(rootOf(operand));
    }
    double seconds = onTheWay.empty() ? 0 : speeds.computeSeconds(op);
    for (auto &[value, left] : onTheWay)
      left -= seconds;
    if (isWaitedFor(op)) {
      Value result = op->getResult(0);
      int64_t bytes = nn::byteSize(nn::tensorType(result));
      // For a halo exchange in strips, count only the bytes of the halo.
      if (isUnpackedInStrips(op))
        bytes =
            std::abs(bytes - nn::byteSize(nn::tensorType(op->getOperand(0))));
      onTheWay[result] = speeds.link.message(double(bytes));
    }
  }
}

//===----------------------------------------------------------------------===//
// The order of buckets
//===----------------------------------------------------------------------===//

namespace {

/// A model of a step for comparing orders of tasks: one compute stream and one
/// link. Each operation takes `slowness` times its predicted seconds.
class StepModel {
public:
  StepModel(ArrayRef<double> seconds, ArrayRef<TaskFacts> buckets,
            cost::AlphaBeta link, double slowness)
      : buckets(buckets), link(link) {
    double now = 0;
    for (double each : seconds)
      ends.push_back(now += each * slowness);
  }

  /// Builds an order by list scheduling. Whenever the link is free it takes one
  /// of the ready tasks: an urgent send if there is one, and otherwise the task
  /// whose parameters the next step needs first. Without `priorities` it takes
  /// sends before updates instead. The task that was ready first wins a tie.
  std::vector<BucketTask> greedy(bool priorities) const {
    struct Waiting {
      BucketTask task;
      double ready;
    };
    std::vector<Waiting> waiting;
    for (auto [i, bucket] : llvm::enumerate(buckets))
      if (bucket.gradientBytes > 0)
        waiting.push_back({{i, /*sends=*/true}, endOf(bucket.ready)});
    std::vector<BucketTask> order;
    double linkFree = 0;
    while (!waiting.empty()) {
      double first = waiting.front().ready;
      for (const Waiting &entry : waiting)
        first = std::min(first, entry.ready);
      double start = std::max(linkFree, first);
      auto goesBefore = [&](const Waiting &a, const Waiting &b) {
        bool aReady = a.ready <= start, bReady = b.ready <= start;
        if (aReady != bReady)
          return aReady;
        const TaskFacts &x = buckets[a.task.bucket],
                        &y = buckets[b.task.bucket];
        bool aUrgent = a.task.sends && x.isUrgent,
             bUrgent = b.task.sends && y.isUrgent;
        if (aUrgent != bUrgent)
          return aUrgent;
        if (priorities && !aUrgent && x.need != y.need)
          return x.need < y.need;
        if (!priorities && a.task.sends != b.task.sends)
          return a.task.sends;
        if (a.ready != b.ready)
          return a.ready < b.ready;
        return a.task.bucket < b.task.bucket;
      };
      auto chosen =
          std::min_element(waiting.begin(), waiting.end(), goesBefore);
      BucketTask task = chosen->task;
      waiting.erase(chosen);
      order.push_back(task);
      linkFree = start + secondsOf(task);
      if (task.sends)
        waiting.push_back(
            {{task.bucket, /*sends=*/false},
             std::max(linkFree, endOf(buckets[task.bucket].lastRead))});
    }
    return order;
  }

  /// Seconds from one step to the next when tasks are issued in this order.
  double period(ArrayRef<BucketTask> order) const {
    cost::StepSketch sketch(ends);
    for (const BucketTask &task : order) {
      const TaskFacts &bucket = buckets[task.bucket];
      if (task.sends)
        sketch.communicate(secondsOf(task), bucket.ready);
      else
        sketch.communicate(secondsOf(task), bucket.lastRead, bucket.need);
    }
    return sketch.simulate();
  }

private:
  double endOf(int64_t op) const { return op < 0 ? 0.0 : ends[op]; }

  double secondsOf(const BucketTask &task) const {
    const TaskFacts &bucket = buckets[task.bucket];
    int64_t bytes = task.sends ? bucket.gradientBytes : bucket.parameterBytes;
    return bytes > 0 ? link.message(double(bytes)) : 0;
  }

  ArrayRef<TaskFacts> buckets;
  cost::AlphaBeta link;
  /// When each operation ends if nothing is waited for.
  std::vector<double> ends;
};

} // namespace

std::vector<BucketTask> partita::orderTasks(func::FuncOp step,
                                            ArrayRef<TaskFacts> buckets,
                                            const Speeds &speeds,
                                            bool priorities) {
  std::vector<double> seconds;
  for (Operation &op : step.front())
    seconds.push_back(speeds.computeSeconds(&op));
  if (!priorities)
    return StepModel(seconds, buckets, speeds.link, 1).greedy(false);
  // The real speed of a rank may differ from the prediction. So an order is
  // built for each of five speeds, and each order is simulated at all five. The
  // winner has the smallest sum of slowdowns against the best order at each
  // speed.
  std::vector<StepModel> models;
  std::vector<std::vector<BucketTask>> orders;
  for (double factor : {1.0, 0.5, 2.0, 0.25, 4.0}) {
    models.emplace_back(seconds, buckets, speeds.link, factor);
    std::vector<BucketTask> order = models.back().greedy(true);
    if (!llvm::is_contained(orders, order))
      orders.push_back(std::move(order));
  }
  if (orders.size() == 1)
    return orders.front();
  std::vector<double> losses(orders.size(), 0);
  for (const StepModel &model : models) {
    std::vector<double> periods;
    for (const std::vector<BucketTask> &order : orders)
      periods.push_back(model.period(order));
    double best = *std::min_element(periods.begin(), periods.end());
    for (auto [loss, period] : llvm::zip_equal(losses, periods))
      loss += best > 0 ? period / best - 1 : 0;
  }
  // The tolerance keeps rounding errors from deciding between equal orders.
  size_t chosen = 0;
  for (size_t i = 1; i < losses.size(); ++i)
    if (losses[i] < losses[chosen] - 1e-9)
      chosen = i;
  return orders[chosen];
}
