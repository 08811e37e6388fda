//===- PruneWaits.cpp - Waits that order nothing --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Follows who uses which bytes over two runs of a function, as one run may
// leave something under way for the next. That gives, for each stream, the
// places at which it must have come behind a place of the other stream. Of the
// waits those stay without which one of these would not hold.
//
// With two streams order is one number for each of them: how far it knows the
// other one to have come. That number never falls, so that a wait which is
// needed beside some others is needed beside fewer, too, and one look at each
// leaves a set of which none can go.
//
//===----------------------------------------------------------------------===//

#include "dialects/SPMD/IR/SPMDDialect.h"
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

constexpr unsigned kStreams = 2, kRuns = 2;
constexpr unsigned kCompute = unsigned(spmd::Stream::compute);

/// Before everything else.
constexpr int64_t kStart = -1;

/// The last uses of each byte of the arena.
class Uses {
public:
  /// Notes a use at `place`, later than all before. Returns the last place on
  /// the other stream that it must come behind.
  int64_t add(Value buffer, bool isWrite, unsigned stream, int64_t place) {
    auto declared = buffer.getDefiningOp<spmd::BufferOp>();
    int64_t bytes = spmd::bufferBytes(buffer);
    if (!declared || bytes == 0)
      return kStart;
    int64_t begin = declared.getOffset(), end = begin + bytes;
    cutAt(begin);
    cutAt(end);
    int64_t behind = kStart;
    while (begin < end) {
      auto [it, isNew] = segments.try_emplace(begin);
      Segment &segment = it->second;
      if (isNew) {
        auto next = std::next(it);
        segment.end = next == segments.end() ? end : std::min(end, next->first);
      }
      const Last &other = segment.last[1 - stream];
      behind = std::max(behind, isWrite ? other.use : other.write);
      segment.last[stream].use = place;
      if (isWrite)
        segment.last[stream].write = place;
      begin = segment.end;
    }
    return behind;
  }

private:
  struct Last {
    int64_t use = kStart, write = kStart;
  };
  struct Segment {
    int64_t end = 0;
    std::array<Last, kStreams> last;
  };

  /// Divides the segment that covers `at`, so that one begins there.
  void cutAt(int64_t at) {
    auto next = segments.upper_bound(at);
    if (next == segments.begin())
      return;
    auto it = std::prev(next);
    if (it->first == at || it->second.end <= at)
      return;
    Segment rest = it->second;
    it->second.end = at;
    segments[at] = rest;
  }

  /// Disjoint, by their begin.
  std::map<int64_t, Segment> segments;
};

/// Functions of several classes that issue the same: their waits are the same
/// lines of the program and stay or go together.
class Lines {
public:
  explicit Lines(ArrayRef<func::FuncOp> functions) {
    for (func::FuncOp function : functions)
      columns.push_back(llvm::to_vector(
          llvm::make_pointer_range(function.front().without_terminator())));
    order();
  }

  /// Removes waits that nothing needs, and records that nobody waits for;
  /// returns how many waits.
  int64_t prune() {
    SmallVector<size_t> waits;
    for (auto [i, op] : llvm::enumerate(columns.front()))
      if (isa<spmd::WaitOp>(op))
        waits.push_back(i);
    // Who can do with an early event does not wait for a late one; of waits for
    // the same event the last ones stay, which leave more time.
    llvm::stable_sort(waits, [&](size_t a, size_t b) {
      return toldBy(a, /*run=*/1) > toldBy(b, /*run=*/1);
    });
    llvm::DenseSet<int64_t> awaited;
    for (size_t wait : waits) {
      if (isNeeded(wait))
        awaited.insert(cast<spmd::WaitOp>(columns.front()[wait]).getEvent());
      else
        removed.insert(wait);
    }
    for (auto [i, op] : llvm::enumerate(columns.front()))
      if (auto record = dyn_cast<spmd::RecordOp>(op);
          removed.contains(i) ||
          (record && !awaited.contains(record.getEvent())))
        for (ArrayRef<Operation *> column : columns)
          column[i]->erase();
    return int64_t(removed.size());
  }

private:
  /// A point of a stream at which it gets to know, or has to know, how far the
  /// other one has come.
  struct Mark {
    int64_t place = kStart;
    /// The line that tells it; none where it has to be known.
    std::optional<size_t> wait;
  };

  /// Places count the lines of all runs, and the host's part before and after
  /// each.
  int64_t placeOf(size_t line, unsigned run) const {
    return int64_t(run * (columns.front().size() + 2) + 1 + line);
  }
  int64_t beginOf(unsigned run) const { return placeOf(0, run) - 1; }
  int64_t endOf(unsigned run) const { return beginOf(run + 1) - 1; }

  /// The place behind which a wait is in a run.
  int64_t toldBy(size_t line, unsigned run) const {
    auto wait = cast<spmd::WaitOp>(columns.front()[line]);
    auto record = recorded.find(wait.getEvent());
    if (record == recorded.end())
      return kStart;
    if (!wait.getPrevious())
      return placeOf(record->second, run);
    // The first run has no previous one.
    return run == 0 ? kStart : placeOf(record->second, run - 1);
  }

  /// Notes that a stream has to be behind a place, unless it is or cannot be:
  /// the latter is for partita-verify-schedule to tell.
  void require(unsigned stream, int64_t place) {
    if (place <= required[stream] || place > known[stream])
      return;
    required[stream] = place;
    marks[stream].push_back({place, std::nullopt});
  }
  void tell(unsigned stream, int64_t place, std::optional<size_t> wait) {
    known[stream] = std::max(known[stream], place);
    marks[stream].push_back({place, wait});
  }

  /// Collects the marks of all runs.
  void order() {
    for (auto [i, op] : llvm::enumerate(columns.front()))
      if (auto record = dyn_cast<spmd::RecordOp>(op))
        recorded[record.getEvent()] = i;
    std::vector<Uses> uses(columns.size());
    for (unsigned run = 0; run < kRuns; ++run) {
      // The inputs are filled.
      useAll(uses, spmd::Purpose::input, /*isWrite=*/true, beginOf(run));
      for (size_t line = 0; line < columns.front().size(); ++line)
        add(uses, line, run);
      // What was computed is read.
      useAll(uses, spmd::Purpose::result, /*isWrite=*/false, endOf(run));
      // The next run is issued when the compute stream has done this one.
      tell(1 - kCompute, endOf(run), lineOfHost());
    }
  }

  void add(std::vector<Uses> &uses, size_t line, unsigned run) {
    Operation *first = columns.front()[line];
    if (auto wait = dyn_cast<spmd::WaitOp>(first)) {
      auto record = recorded.find(wait.getEvent());
      if (record != recorded.end() &&
          cast<spmd::RecordOp>(columns.front()[record->second]).getStream() !=
              wait.getStream())
        tell(unsigned(wait.getStream()), toldBy(line, run), line);
      return;
    }
    int64_t place = placeOf(line, run), behind = kStart;
    unsigned stream = kCompute;
    for (auto [column, used] : llvm::zip_equal(columns, uses)) {
      auto use = [&, &used = used](Value buffer, bool isWrite) {
        behind = std::max(behind, used.add(buffer, isWrite, stream, place));
      };
      if (auto launch = dyn_cast<spmd::LaunchOp>(column[line])) {
        stream = unsigned(launch.getStream());
        for (Value input : launch.getInputs())
          use(input, /*isWrite=*/false);
        for (Value output : launch.getOutputs())
          use(output, /*isWrite=*/true);
      } else if (auto call = dyn_cast<spmd::CommunicateOp>(column[line])) {
        stream = unsigned(call.getStream());
        use(call.getBuffer(), /*isWrite=*/true);
      }
    }
    require(stream, behind);
  }

  /// A use by the host, which comes in the order of the compute stream.
  void useAll(std::vector<Uses> &uses, spmd::Purpose purpose, bool isWrite,
              int64_t place) {
    int64_t behind = kStart;
    for (auto [column, used] : llvm::zip_equal(columns, uses))
      for (Operation *op : column)
        if (auto buffer = dyn_cast<spmd::BufferOp>(op);
            buffer && buffer.getPurpose() == purpose)
          behind = std::max(
              behind, used.add(buffer.getBuffer(), isWrite, kCompute, place));
    require(kCompute, behind);
  }

  /// Whether some stream would know too little without a wait.
  bool isNeeded(size_t wait) const {
    auto stream =
        unsigned(cast<spmd::WaitOp>(columns.front()[wait]).getStream());
    int64_t known = kStart;
    for (const Mark &mark : marks[stream]) {
      if (!mark.wait && mark.place > known)
        return true;
      if (mark.wait && *mark.wait != wait && !removed.contains(*mark.wait))
        known = std::max(known, mark.place);
    }
    return false;
  }

  /// Stands for what the host waits for, which always stays.
  size_t lineOfHost() const { return columns.front().size(); }

  /// The operations of each function.
  std::vector<SmallVector<Operation *>> columns;
  /// Lines that record events.
  llvm::DenseMap<int64_t, size_t> recorded;
  std::array<std::vector<Mark>, kStreams> marks;
  /// What each stream knows with all waits, and has had to know so far.
  std::array<int64_t, kStreams> known = {kStart, kStart},
                                required = {kStart, kStart};
  llvm::DenseSet<size_t> removed;
};

/// Equal for functions that are one text in the emitted program.
std::string issuesOf(func::FuncOp function) {
  std::string text;
  llvm::raw_string_ostream os(text);
  os << spmd::phaseOf(function);
  for (Operation &op : function.front()) {
    os << '\n' << op.getName() << ' ' << op.getNumOperands() << ' ';
    if (auto buffer = dyn_cast<spmd::BufferOp>(op))
      os << stringifyPurpose(buffer.getPurpose()) << ' ' << buffer.getName();
    else if (auto launch = dyn_cast<spmd::LaunchOp>(op))
      os << launch.getKernel() << ' ' << stringifyStream(launch.getStream());
    else if (auto call = dyn_cast<spmd::CommunicateOp>(op))
      os << call.getKind() << ' ' << stringifyStream(call.getStream());
    else
      os << op.getAttrDictionary();
  }
  return text;
}

struct PruneWaitsPass : partita::impl::PruneWaitsBase<PruneWaitsPass> {
  void runOnOperation() override {
    llvm::MapVector<std::string, SmallVector<func::FuncOp>,
                    std::map<std::string, unsigned>>
        texts;
    for (auto function : getOperation().getOps<func::FuncOp>())
      if (function->hasAttr(spmd::kClassAttr) &&
          function.getBody().hasOneBlock())
        texts[issuesOf(function)].push_back(function);
    for (auto &[text, functions] : texts)
      numPruned += Lines(functions).prune();
  }
};

} // namespace
