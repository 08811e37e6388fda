//===- PruneWaits.cpp - Waits that order nothing --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Removes redundant waits between the compute stream and the comm stream. As in
// CUDA, a stream waits for an event that the other one records. Each part of
// the scheduler adds the waits that it needs without knowing of the others, so
// some are implied by other waits.
//
// The pass unrolls two steps, and two iterations of each loop, because one may
// leave communication in flight for the next. Pipelines are unrolled in full.
//
// - A *place* is the position of an action in this unrolled list.
// - A *requirement* says that a stream may go on only when the other one has
//   reached some place. It arises when both use the same bytes and one writes.
// - A *notice* is one execution of a wait. It tells its stream that the other
//   one has reached the place of the record.
// - A notice *covers* the later requirements of its stream that ask for no more
//   than that. A wait can go if all that it covers is also covered by others.
//
// For example:
//
//      1  launch on compute -> %a       8  wait 2 on comm
//      2  launch on compute -> %b       9  all_reduce %b on comm
//      3  record 0 on compute          10  record 3 on comm
//      4  wait 0 on comm               11  wait 1 on compute
//      5  all_reduce %a on comm        12  wait 3 on compute
//      6  record 1 on comm             13  launch on compute(%a, %b)
//      7  record 2 on compute
//
// The comm stream requires place 1 at 5, and place 2 at 9. `wait 0` gives
// notice of place 3 and covers both, so `wait 2` goes. The compute stream
// requires place 9 at 13. Only `wait 3` covers that, and `wait 1` covers
// nothing and goes. The records of events 1 and 2 go with their waits.
//
// Removing a wait never makes another one redundant. One look at each wait
// therefore leaves a set from which no further wait can be removed.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Function.h"
#include "dialects/SPMD/IR/Offload.h"
#include "dialects/SPMD/IR/StepOrder.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Schedule/Passes.h"
#include "llvm/ADT/MapVector.h"
#include <map>

using namespace mlir;
using namespace partita;

namespace partita {
#define GEN_PASS_DEF_PRUNEWAITS
#include "passes/Schedule/Passes.h.inc"
} // namespace partita

namespace {

constexpr unsigned kStreams = 2, kSteps = 2, kTrips = 2;
constexpr unsigned kCompute = unsigned(spmd::Stream::compute);

/// The place before all actions.
constexpr int64_t kStart = -1;

/// For each byte of the arena, the places at which each stream last used it and
/// last wrote it.
class Uses {
public:
  /// Notes that `stream` uses `buffer` at `place`, which must not precede
  /// earlier uses. Returns the last conflicting use on the other stream, or
  /// kStart. Uses up to the place `required` are dropped, since `stream` has to
  /// wait for that place anyway.
  int64_t add(Value buffer, const spmd::FragmentRun &run, bool isWrite,
              unsigned stream, int64_t place, int64_t required) {
    auto declared = buffer.getDefiningOp<spmd::BufferOp>();
    int64_t bytes = spmd::bufferBytes(buffer);
    if (!declared || bytes == 0)
      return kStart;
    int64_t begin = run.offsetOf(declared), end = begin + bytes;
    auto first = std::prev(segments.upper_bound(begin));
    if (first->first < begin)
      first = segments.emplace_hint(std::next(first), begin, first->second);
    int64_t behind = kStart;
    for (auto it = first; it->first < end;) {
      auto next = std::next(it);
      if (next->first > end)
        next = segments.emplace_hint(next, end, it->second);
      Last &own = it->second[stream], &other = it->second[1 - stream];
      for (int64_t *last : {&other.use, &other.write})
        if (*last <= required)
          *last = kStart;
      behind = std::max(behind, isWrite ? other.use : other.write);
      own.use = place;
      if (isWrite)
        own.write = place;
      // Equal neighbours are merged. Otherwise a large buffer would stay
      // divided by all the small ones that once used its bytes, and be slow to
      // visit.
      if (it != first && std::prev(it)->second == it->second)
        segments.erase(it);
      it = next;
    }
    return behind;
  }

private:
  struct Last {
    int64_t use = kStart, write = kStart;

    bool operator==(const Last &other) const {
      return use == other.use && write == other.write;
    }
  };

  /// Each segment reaches from its key to the next one.
  std::map<int64_t, std::array<Last, kStreams>> segments = {{INT64_MIN, {}},
                                                            {INT64_MAX, {}}};
};

/// The requirements and notices of both streams, for the functions of several
/// classes that issue the same actions on the same schedule. Their buffers may
/// lie differently, and the requirements of all count. A wait is identified by
/// its operation in the first function.
class StreamOrder {
public:
  explicit StreamOrder(ArrayRef<func::FuncOp> functions) {
    for (func::FuncOp function : functions)
      columns.push_back({function, spmd::unroll(function, kTrips), {}});
    ArrayRef<spmd::FragmentRun> runs = columns.front().runs;
    for (unsigned step = 0; step < kSteps; ++step) {
      told.clear();
      for (auto [i, run] : llvm::enumerate(runs)) {
        if (run.loadsInputs)
          useAll(spmd::Purpose::input, /*isWrite=*/true, run);
        for (size_t line = 0; line < run.actions.size(); ++line)
          add(i, line);
      }
      // The host reads the results once the compute stream has done the step,
      // and only then issues the next one.
      useAll(spmd::Purpose::result, /*isWrite=*/false, runs.back());
      tell(1 - kCompute, place, /*wait=*/nullptr);
    }
    for (unsigned stream = 0; stream < kStreams; ++stream)
      for (Operation *wait : llvm::make_first_range(notices[stream]))
        addCover(stream, wait, 1);
  }

  /// The place of the record that `wait` first waits for in the second step.
  int64_t toldBy(Operation *wait) const { return told.lookup(wait); }

  /// True if some requirement would be uncovered without `wait`.
  bool needs(spmd::WaitOp wait) {
    bool isNeeded = addCover(wait, -1);
    addCover(wait, 1);
    return isNeeded;
  }

  void remove(spmd::WaitOp wait) { addCover(wait, -1); }

private:
  /// A point at which a stream has to know that the other one has reached
  /// `place`. Those of one stream have increasing places.
  struct Requirement {
    int64_t place = kStart;
    /// The number of notices that cover it.
    int64_t cover = 0;
  };
  /// A point at which a stream gets to know that the other one has reached
  /// `place`. It comes before the requirement with the index `next`.
  struct Notice {
    int64_t place = kStart;
    size_t next = 0;
  };
  /// One of the functions, its unrolled schedule, and the uses of its arena.
  struct Column {
    func::FuncOp function;
    std::vector<spmd::FragmentRun> runs;
    Uses uses;
  };

  /// Adds `change` to the cover of each requirement, once for each notice of
  /// `wait` that covers it. Returns whether one of them is left uncovered.
  bool addCover(unsigned stream, Operation *wait, int64_t change) {
    auto own = notices[stream].find(wait);
    if (own == notices[stream].end())
      return false;
    bool isUncovered = false;
    for (Notice notice : own->second)
      for (Requirement &each :
           MutableArrayRef(requirements[stream]).drop_front(notice.next)) {
        if (each.place > notice.place)
          break;
        each.cover += change;
        isUncovered |= each.cover == 0;
      }
    return isUncovered;
  }
  bool addCover(spmd::WaitOp wait, int64_t change) {
    return addCover(unsigned(wait.getStream()), wait, change);
  }

  /// Adds the requirement that the other stream has reached the place `behind`,
  /// unless an earlier requirement implies it. A requirement that even all
  /// waits together do not meet is left out too: partita-verify-schedule
  /// reports that race.
  void require(unsigned stream, int64_t behind) {
    if (behind <= required[stream] || behind > known[stream])
      return;
    required[stream] = behind;
    requirements[stream].push_back({behind});
  }
  /// Adds a notice to `stream` that the other stream has reached `reached`.
  void tell(unsigned stream, int64_t reached, Operation *wait) {
    known[stream] = std::max(known[stream], reached);
    notices[stream][wait].push_back({reached, requirements[stream].size()});
  }

  /// Visits action number `line` of run number `run`, in all functions. A *run*
  /// is one execution of a fragment, such as one micro-batch's forward pass.
  void add(size_t run, size_t line) {
    ++place;
    Operation *first = columns.front().runs[run].actions[line];
    if (auto record = dyn_cast<spmd::RecordOp>(first)) {
      recorded[record.getEvent()] = {record.getStream(), place};
      return;
    }
    if (auto wait = dyn_cast<spmd::WaitOp>(first)) {
      auto record = recorded.find(wait.getEvent());
      if (record == recorded.end() || record->second.first == wait.getStream())
        return;
      told.try_emplace(wait, record->second.second);
      return tell(unsigned(wait.getStream()), record->second.second, wait);
    }
    int64_t behind = kStart;
    unsigned stream = kCompute;
    for (Column &column : columns) {
      auto use = [&](Value buffer, bool isWrite) {
        behind =
            std::max(behind, column.uses.add(buffer, column.runs[run], isWrite,
                                             stream, place, required[stream]));
      };
      Operation *op = column.runs[run].actions[line];
      if (auto launch = dyn_cast<spmd::LaunchOp>(op)) {
        stream = unsigned(launch.getStream());
        for (Value input : launch.getInputs())
          use(input, /*isWrite=*/false);
        for (Value output : launch.getOutputs())
          use(output, /*isWrite=*/true);
      } else if (auto call = dyn_cast<spmd::CommunicateOp>(op)) {
        stream = unsigned(call.getStream());
        use(call.getBuffer(), /*isWrite=*/true);
      }
    }
    require(stream, behind);
  }

  /// Adds the host's use of all buffers of a purpose. It is ordered like an
  /// action of the compute stream.
  void useAll(spmd::Purpose purpose, bool isWrite,
              const spmd::FragmentRun &run) {
    ++place;
    int64_t behind = kStart;
    for (Column &column : columns)
      for (auto buffer : column.function.getOps<spmd::BufferOp>())
        if (buffer.getPurpose() == purpose)
          behind =
              std::max(behind, column.uses.add(buffer, run, isWrite, kCompute,
                                               place, required[kCompute]));
    require(kCompute, behind);
  }

  std::vector<Column> columns;
  /// Counts the actions of all runs, and the uses by the host between them.
  int64_t place = kStart;
  /// The stream and the place of each event's latest record.
  llvm::DenseMap<uint64_t, std::pair<spmd::Stream, int64_t>> recorded;
  /// For each wait, the place of the record that it first waits for in the
  /// current step.
  llvm::DenseMap<Operation *, int64_t> told;
  std::array<std::vector<Requirement>, kStreams> requirements;
  /// The notices of each stream, by their wait. The key null stands for the
  /// host's wait between steps, which cannot be removed.
  std::array<llvm::DenseMap<Operation *, SmallVector<Notice, kSteps>>, kStreams>
      notices;
  /// For each stream, the latest place in its notices and in its requirements.
  std::array<int64_t, kStreams> known = {kStart, kStart},
                                required = {kStart, kStart};
};

/// Operation names and attributes are unique, so their addresses identify them.
using Signature = std::vector<const void *>;

/// Returns a key that is equal for functions that the emitter prints as one
/// piece of source code. Sizes and offsets are no part of it.
Signature signatureOf(func::FuncOp function) {
  Signature signature = {
      function->getAttr(spmd::kPhaseAttr).getAsOpaquePointer()};
  auto add = [&](auto... parts) {
    (signature.push_back(parts.getAsOpaquePointer()), ...);
  };
  function.getBody().walk<WalkOrder::PreOrder>([&](Operation *op) {
    signature.insert(signature.end(), op->getNumOperands(), nullptr);
    add(op->getName());
    if (auto buffer = dyn_cast<spmd::BufferOp>(op))
      add(buffer.getPurposeAttr(), buffer.getNameAttr());
    else if (auto launch = dyn_cast<spmd::LaunchOp>(op))
      add(launch.getKernelAttr(), launch.getStreamAttr());
    else if (auto call = dyn_cast<spmd::CommunicateOp>(op))
      add(call.getKindAttr(), call.getStreamAttr());
    else
      add(op->getAttrDictionary());
    return isa<spmd::FragmentOp>(op) ? WalkResult::advance()
                                     : WalkResult::skip();
  });
  return signature;
}

/// Removes the waits that none of `functions` needs, and the records that then
/// have no wait. The functions share their source code, so a wait stays or goes
/// in all of them. Returns the number of waits removed from each.
int64_t prune(ArrayRef<func::FuncOp> functions) {
  // Functions with different schedules have different places, so each schedule
  // gets its own StreamOrder.
  using Runs = std::vector<
      std::tuple<std::optional<spmd::FragmentKind>, bool, int64_t, int64_t>>;
  llvm::MapVector<Runs, SmallVector<func::FuncOp>, std::map<Runs, unsigned>>
      byRuns;
  for (func::FuncOp function : functions) {
    Runs runs;
    if (spmd::ScheduleOp schedule = spmd::scheduleOf(function))
      for (spmd::FragmentRun &run : spmd::unroll(schedule, kTrips))
        runs.emplace_back(run.kind, run.call && run.call.getLast(), run.slot,
                          run.stage);
    byRuns[runs].push_back(function);
  }
  std::vector<StreamOrder> orders;
  std::vector<SmallVector<spmd::WaitOp>> waits;
  for (const auto &[runs, alike] : byRuns) {
    orders.emplace_back(alike);
    waits.push_back(spmd::actionsOf<spmd::WaitOp>(alike.front()));
  }
  // Waits for late records are tried first, so that a stream keeps the wait for
  // an early record where that is enough. Of several waits for one record the
  // first is tried first, so that the stream blocks as late as possible.
  auto lines = llvm::to_vector(llvm::seq<size_t>(waits.front().size()));
  llvm::stable_sort(lines, [&](size_t a, size_t b) {
    return orders.front().toldBy(waits.front()[a]) >
           orders.front().toldBy(waits.front()[b]);
  });
  llvm::DenseSet<uint64_t> awaited;
  SmallVector<size_t> unneeded;
  for (size_t line : lines) {
    if (llvm::any_of(llvm::seq<size_t>(orders.size()), [&](size_t i) {
          return orders[i].needs(waits[i][line]);
        })) {
      awaited.insert(waits.front()[line].getEvent());
      continue;
    }
    unneeded.push_back(line);
    for (auto [order, own] : llvm::zip_equal(orders, waits))
      order.remove(own[line]);
  }
  for (func::FuncOp function : functions) {
    SmallVector<spmd::WaitOp> own = spmd::actionsOf<spmd::WaitOp>(function);
    for (size_t line : unneeded)
      own[line].erase();
    for (spmd::RecordOp record : spmd::actionsOf<spmd::RecordOp>(function))
      if (!awaited.contains(record.getEvent()))
        record.erase();
  }
  return int64_t(unneeded.size());
}

/// Whether `function` waits on the upload or download stream of
/// partita-offload. Such a function is left alone: those waits are needed, and
/// this pass models only two streams.
bool usesCopyStreams(func::FuncOp function) {
  return llvm::any_of(
      spmd::actionsOf<spmd::WaitOp>(function),
      [](spmd::WaitOp wait) { return spmd::isCopyStream(wait.getStream()); });
}

struct PruneWaitsPass : partita::impl::PruneWaitsBase<PruneWaitsPass> {
  void runOnOperation() override {
    // The caller may use any tensor between two calls of a function, so a wait
    // is needed even if a later one covers all that the step itself does.
    if (nn::compilesToFunction(getOperation()))
      return;
    llvm::MapVector<Signature, SmallVector<func::FuncOp>,
                    std::map<Signature, unsigned>>
        texts;
    for (auto function : getOperation().getOps<func::FuncOp>())
      if (function->hasAttr(spmd::kClassAttr) &&
          function.getBody().hasOneBlock() && !usesCopyStreams(function))
        texts[signatureOf(function)].push_back(function);
    for (auto &[text, functions] : texts)
      numPruned += prune(functions);
  }
};

} // namespace
