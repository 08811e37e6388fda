//===- MemoryCurve.cpp - What a step's memory is used for, and when -------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Simulator/MemoryCurve.h"

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Recomputed.h"
#include "dialects/SPMD/IR/LayerNames.h"
#include "dialects/SPMD/IR/Offload.h"
#include "passes/Analysis/Simulator/ProgramCost.h"
#include "llvm/ADT/MapVector.h"
#include <map>
#include <numeric>

using namespace mlir;

namespace partita::cost {

namespace {

constexpr char kParameter[] = "parameter", kGradient[] = "gradient",
               kOptimizerState[] = "optimizer state",
               kGatherBuffer[] = "gather buffer",
               kGradientBucket[] = "gradient bucket";

struct Placed {
  int64_t begin = 0, end = 0;
  std::string name, purpose;
  /// Seconds.
  double from = 0, to = 0;
  std::string firstLayer, lastLayer;
  bool isUsed = false;
  /// The micro-batch whose value it holds, if a call has said so.
  std::optional<int64_t> microBatch;
};

/// An action of a step, in one run of its fragment.
struct RunAction {
  Operation *op;
  const spmd::FragmentRun *run;
};

std::vector<RunAction> flatten(ArrayRef<spmd::FragmentRun> runs) {
  std::vector<RunAction> actions;
  for (const spmd::FragmentRun &run : runs)
    for (Operation *op : run.actions)
      actions.push_back({op, &run});
  return actions;
}

/// When each action of a class begins and ends. Actions that take no time are
/// where the stream stands.
struct ActionTimes {
  std::vector<double> begin, end;

  /// One after the other, as they are issued.
  explicit ActionTimes(size_t actions) : begin(actions), end(actions) {
    std::iota(begin.begin(), begin.end(), 0.0);
    std::iota(end.begin(), end.end(), 1.0);
  }

  ActionTimes(const SimClass &program, const Simulation &simulation,
              size_t inClass) {
    begin.assign(program.step.size(), -1);
    end = begin;
    for (const SimSpan &span : simulation.spans)
      if (span.inClass == inClass && span.action < begin.size()) {
        begin[span.action] = span.begin;
        end[span.action] = span.end;
      }
    double now[kSimStreams] = {};
    for (size_t i = 0; i < begin.size(); ++i) {
      double &stream = now[size_t(program.step[i].stream)];
      if (begin[i] < 0)
        begin[i] = end[i] = stream;
      stream = end[i];
    }
  }
};

/// The bytes that are covered.
int64_t unionOf(const std::multimap<int64_t, int64_t> &intervals) {
  int64_t sum = 0, last = 0;
  for (auto [begin, end] : intervals) {
    sum += std::max<int64_t>(end - std::max(begin, last), 0);
    last = std::max(last, end);
  }
  return sum;
}

/// What the buffers of a class are for.
class Purposes {
public:
  explicit Purposes(spmd::ClassOp classOp)
      : symbols(classOp->getParentOp()),
        lasting(classOp.getPersistentBytes().value_or(0)) {
    // The tensors of a sharded bucket are declared at its offset.
    if (func::FuncOp step = classOp.getFunction(spmd::Phase::step))
      for (auto buffer : step.getOps<spmd::BufferOp>())
        if (buffer.getShard() && buffer.getPurpose() != spmd::Purpose::bucket)
          ofShards[buffer.getOffset()] = of(buffer);
  }

  bool lasts(spmd::BufferOp buffer) const {
    return int64_t(buffer.getOffset()) < lasting;
  }

  StringRef of(spmd::BufferOp buffer) const {
    spmd::Purpose purpose = buffer.getPurpose();
    if (purpose == spmd::Purpose::bucket && buffer.getShard())
      return ofShards.lookup(buffer.getOffset());
    if (purpose == spmd::Purpose::downcast)
      return kParameter;
    if (purpose == spmd::Purpose::unreduced && lasts(buffer))
      return kGradient;
    if (auto variable = symbols.lookup<nn::VariableOp>(buffer.getName());
        variable && purpose == spmd::Purpose::variable) {
      nn::Role role = variable.getRole();
      if (role == nn::Role::parameter || role == nn::Role::frozen)
        return kParameter;
      if (role == nn::Role::optimizer)
        return kOptimizerState;
    }
    return spmd::stringifyPurpose(purpose);
  }

private:
  SymbolTable symbols;
  int64_t lasting;
  llvm::DenseMap<uint64_t, StringRef> ofShards;
};

Placed place(spmd::BufferOp buffer, int64_t offset, StringRef purpose) {
  Placed placed;
  placed.begin = offset;
  placed.end = placed.begin + spmd::bufferBytes(buffer.getBuffer());
  placed.name = buffer.getName().str();
  placed.purpose = purpose.str();
  return placed;
}

/// The temporary buckets of a function. Each is there once for each of its
/// collectives, as long as it or any tensor in it is used.
class TemporaryBuckets {
public:
  TemporaryBuckets(ArrayRef<RunAction> actions, const Purposes &purposes) {
    for (auto [i, action] : llvm::enumerate(actions)) {
      auto call = dyn_cast<spmd::CommunicateOp>(action.op);
      if (!call || !call.getPartsAttr())
        continue;
      auto buffer = call->getOperand(0).getDefiningOp<spmd::BufferOp>();
      if (!buffer || purposes.lasts(buffer) ||
          buffer.getPurpose() != spmd::Purpose::bucket)
        continue;
      bool gathers = call.getKind() == spmd::Collective::all_gather;
      placed.push_back(place(buffer, action.run->offsetOf(buffer),
                             gathers ? kGatherBuffer : kGradientBucket));
      calls.emplace_back(i, buffer);
    }
  }

  /// The one that `buffer` is or lies in at an action, or null. Parameters are
  /// read after their collective, and gradients written before theirs.
  Placed *holding(spmd::BufferOp buffer, int64_t offset, size_t action) {
    spmd::Purpose purpose = buffer.getPurpose();
    auto holds = [&](size_t i) {
      auto [at, whole] = calls[i];
      const Placed &bucket = placed[i];
      return (buffer == whole && bucket.begin == offset) ||
             (bucket.begin <= offset && offset < bucket.end &&
              (bucket.purpose == kGatherBuffer
                   ? purpose == spmd::Purpose::gathered && at < action
                   : purpose == spmd::Purpose::unreduced && at > action));
    };
    // A deep model has thousands of buckets, so look at the nearest first.
    size_t after = size_t(
        llvm::partition_point(
            calls, [&](const auto &call) { return call.first < action; }) -
        calls.begin());
    for (size_t before = after; before > 0 || after < calls.size();) {
      bool goesBack = after == calls.size() ||
                      (before > 0 && action - calls[before - 1].first <=
                                         calls[after].first - action);
      if (size_t i = goesBack ? --before : after++; holds(i))
        return &placed[i];
    }
    return nullptr;
  }

  std::vector<Placed> placed;

private:
  std::vector<std::pair<size_t, spmd::BufferOp>> calls;
};

/// The buffers of a step with their lifetimes. A buffer is listed once for each
/// micro-batch whose value it holds.
std::vector<Placed> placedOf(func::FuncOp step, ArrayRef<RunAction> actions,
                             const ActionTimes &times,
                             const Purposes &purposes) {
  std::vector<Placed> buffers;
  // By buffer and offset, the entry of its latest value.
  llvm::DenseMap<std::pair<Operation *, int64_t>, size_t> latest;
  auto add = [&](spmd::BufferOp buffer, int64_t offset) -> Placed & {
    latest[{buffer, offset}] = buffers.size();
    return buffers.emplace_back(place(buffer, offset, purposes.of(buffer)));
  };
  for (auto buffer : step.getOps<spmd::BufferOp>())
    add(buffer, int64_t(buffer.getOffset()));
  auto valueOf = [&](spmd::BufferOp buffer,
                     const spmd::FragmentRun &run) -> Placed & {
    int64_t offset = run.offsetOf(buffer);
    auto known = latest.find({buffer, offset});
    Placed *placed =
        known == latest.end() ? &add(buffer, offset) : &buffers[known->second];
    if (!run.call || !spmd::CallOp(run.call).getBatch() ||
        purposes.lasts(buffer))
      return *placed;
    if (placed->microBatch.value_or(run.microBatch) != run.microBatch)
      placed = &add(buffer, offset);
    placed->microBatch = run.microBatch;
    return *placed;
  };
  assert(actions.size() <= times.begin.size() &&
         "an action for every operation");
  TemporaryBuckets buckets(actions, purposes);
  for (auto [action, each] : llvm::enumerate(actions)) {
    std::string layer = spmd::layerName(each.op->getLoc());
    for (Value operand : each.op->getOperands()) {
      auto buffer = operand.getDefiningOp<spmd::BufferOp>();
      if (!buffer)
        continue;
      Placed *bucket =
          buffer.getPurpose() == spmd::Purpose::temporary ||
                  purposes.lasts(buffer)
              ? nullptr
              : buckets.holding(buffer, each.run->offsetOf(buffer), action);
      Placed &placed = bucket ? *bucket : valueOf(buffer, *each.run);
      if (!placed.isUsed) {
        placed.isUsed = true;
        placed.from = times.begin[action];
        placed.firstLayer = layer;
      }
      if (times.end[action] >= placed.to) {
        placed.to = times.end[action];
        placed.lastLayer = layer;
      }
      placed.from = std::min(placed.from, times.begin[action]);
    }
  }
  llvm::append_range(buffers, buckets.placed);
  return buffers;
}

/// The buffers of a pipeline rank with their lifetimes. To keep thousands of
/// micro-batches cheap, a buffer lives for whole calls and messages, and of the
/// buffers that only one fragment uses, those at its own peak are listed.
class PlacedByCalls {
public:
  PlacedByCalls(func::FuncOp step, const Purposes &purposes)
      : purposes(purposes), mailboxes(spmd::mailboxesOf(step)) {
    for (auto buffer : step.getOps<spmd::BufferOp>())
      if (purposes.lasts(buffer))
        placed.push_back(
            place(buffer, int64_t(buffer.getOffset()), purposes.of(buffer)));
    for (auto fragment : step.getOps<spmd::FragmentOp>())
      held[{stringifyEnum(fragment.getKind()), fragment.getStage(),
            fragment.getLast()}] = heldBy(fragment);
  }

  std::vector<Placed> take(const Simulation &simulation, size_t inClass,
                           int64_t microBatches) {
    for (const SimFragment &call : simulation.fragments) {
      if (call.inClass != inClass)
        continue;
      bool isLast = call.microBatch == microBatches - 1 &&
                    held.count({call.kind, call.stage, true});
      std::string name = call.kind.str();
      if (call.microBatch >= 0)
        name += " stage " + std::to_string(call.stage) + ", micro-batch " +
                std::to_string(call.microBatch);
      for (spmd::BufferOp buffer : held[{call.kind, call.stage, isLast}])
        use(buffer, call.microBatch, call.begin, call.end, name);
    }
    for (const SimMessage &message : simulation.messages)
      if (message.inClass == inClass)
        for (spmd::BufferOp mailbox : mailboxes[message.channel])
          use(mailbox, message.microBatch, message.begin, message.end,
              "transfer");
    return std::move(placed);
  }

private:
  SmallVector<spmd::BufferOp> heldBy(spmd::FragmentOp fragment) {
    // By buffer, the first and the last action that uses it.
    llvm::MapVector<Operation *, std::pair<size_t, size_t>> uses;
    SmallVector<spmd::BufferOp> buffers;
    for (auto [i, op] : llvm::enumerate(*fragment.getBody())) {
      if (auto await = dyn_cast<spmd::AwaitOp>(op))
        if (std::optional<uint64_t> channel = await.getChannel())
          llvm::append_range(buffers, mailboxes[int64_t(*channel)]);
      for (Value operand : op.getOperands())
        if (auto buffer = operand.getDefiningOp<spmd::BufferOp>();
            buffer && !purposes.lasts(buffer))
          uses.insert({buffer, {i, i}}).first->second.second = i;
    }
    auto isLocal = [&](spmd::BufferOp buffer) {
      return buffer.getDepth() == 0 &&
             llvm::all_of(buffer->getUsers(), [&](Operation *user) {
               return user->getParentOp() == fragment;
             });
    };
    std::map<size_t, int64_t> changes;
    for (auto [op, range] : uses) {
      auto buffer = cast<spmd::BufferOp>(op);
      if (!spmd::takesMicroBatch(fragment.getKind()))
        ofWholeStep.insert(op);
      if (!isLocal(buffer))
        continue;
      changes[range.first] += spmd::bufferBytes(buffer.getBuffer());
      changes[range.second + 1] -= spmd::bufferBytes(buffer.getBuffer());
    }
    size_t peak = 0;
    int64_t now = 0, most = 0;
    for (auto [action, change] : changes)
      if ((now += change) > most) {
        most = now;
        peak = action;
      }
    for (auto [op, range] : uses)
      if (auto buffer = cast<spmd::BufferOp>(op);
          !isLocal(buffer) || (range.first <= peak && peak <= range.second))
        buffers.push_back(buffer);
    return buffers;
  }

  void use(spmd::BufferOp buffer, int64_t microBatch, double from, double to,
           const std::string &name) {
    if (purposes.lasts(buffer))
      return;
    int64_t offset = spmd::offsetOf(buffer, std::max<int64_t>(microBatch, 0));
    auto [known, isNew] = values.try_emplace(
        {buffer, ofWholeStep.contains(buffer) ? -1 : microBatch},
        placed.size());
    Placed &value =
        isNew ? placed.emplace_back(place(buffer, offset, purposes.of(buffer)))
              : placed[known->second];
    value.isUsed = true;
    if (isNew || from < value.from) {
      value.from = from;
      value.firstLayer = name;
    }
    if (isNew || to > value.to) {
      value.to = to;
      value.lastLayer = name;
    }
  }

  const Purposes &purposes;
  spmd::Mailboxes mailboxes;
  /// By the kind, stage and `last` of a fragment.
  std::map<std::tuple<StringRef, int64_t, bool>, SmallVector<spmd::BufferOp>>
      held;
  /// The buffers of the prologue and the update, which have one value a step.
  llvm::DenseSet<Operation *> ofWholeStep;
  /// By buffer and micro-batch, the entry of `placed`.
  llvm::DenseMap<std::pair<Operation *, int64_t>, size_t> values;
  std::vector<Placed> placed;
};

bool liesOnHost(const Placed &placed) {
  return placed.begin >= spmd::kHostArena;
}

/// Returns the parts of the staging area that hold host buffers outside the
/// update, whose staging overlays the temporaries.
std::vector<Placed> stagingOf(func::FuncOp step, double seconds) {
  Placed area;
  area.begin = INT64_MAX;
  for (auto copy : spmd::actionsOf<spmd::CopyOp>(step))
    if (auto fragment = copy->getParentOfType<spmd::FragmentOp>();
        !fragment || fragment.getKind() != spmd::FragmentKind::update) {
      auto begin = int64_t(copy.getStaged());
      area.begin = std::min(area.begin, begin);
      area.end =
          std::max(area.end, begin + spmd::bufferBytes(copy.getBuffer()));
    }
  area.name = area.purpose = "staging area";
  area.isUsed = true;
  area.to = seconds;
  return area.end > 0 ? std::vector{area} : std::vector<Placed>();
}

/// The most bytes that temporary buckets of one purpose take at once.
double peakOf(ArrayRef<Placed> buffers, StringRef purpose) {
  std::map<double, int64_t> changes;
  for (const Placed &placed : buffers)
    if (placed.purpose == purpose) {
      changes[placed.from] += placed.end - placed.begin;
      changes[placed.to] -= placed.end - placed.begin;
    }
  int64_t now = 0, most = 0;
  for (auto [time, change] : changes)
    most = std::max(most, now += change);
  return double(most);
}

/// What lies in the arena at a time; of buffers in the same place the first.
std::vector<MemoryHolder> holdersAt(const std::vector<Placed> &buffers,
                                    double time, int64_t lasting) {
  std::map<int64_t, const Placed *> byPlace;
  for (const Placed &placed : buffers) {
    bool isThere = placed.begin < lasting ||
                   (placed.isUsed && placed.from <= time && time < placed.to);
    if (!isThere || placed.purpose == "bucket")
      continue;
    auto [it, isNew] = byPlace.insert({placed.begin, &placed});
    if (!isNew && placed.end > it->second->end)
      it->second = &placed;
  }
  std::vector<MemoryHolder> holders;
  int64_t last = 0;
  for (auto [begin, placed] : byPlace) {
    if (placed->end > last)
      holders.push_back({placed->name, placed->purpose,
                         double(placed->end - std::max(begin, last))});
    last = std::max(last, placed->end);
  }
  llvm::sort(holders, [](const MemoryHolder &a, const MemoryHolder &b) {
    return std::tie(b.bytes, a.purpose, a.name) <
           std::tie(a.bytes, b.purpose, b.name);
  });
  return holders;
}

} // namespace

MemoryCurve memoryCurveOf(ModuleOp module, const std::vector<SimClass> &classes,
                          const Simulation &simulation, size_t inClass) {
  MemoryCurve curve;
  auto all = llvm::to_vector(module.getOps<spmd::ClassOp>());
  if (inClass >= all.size() || inClass >= classes.size())
    return curve;
  curve.arena = double(all[inClass].getArenaBytes().value_or(0));
  int64_t lasting = all[inClass].getPersistentBytes().value_or(0);
  curve.lasting = double(lasting);
  func::FuncOp step = all[inClass].getFunction(spmd::Phase::step);
  if (!step)
    return curve;
  Purposes purposes(all[inClass]);
  bool hasStages = !classes[inClass].order.empty();
  std::vector<Placed> buffers =
      hasStages ? PlacedByCalls(step, purposes)
                      .take(simulation, inClass,
                            all[inClass].getSchedule().getNumMicroBatches())
                : placedOf(step, flatten(simulatedRunsOf(step)),
                           ActionTimes(classes[inClass], simulation, inClass),
                           purposes);
  llvm::erase_if(buffers, liesOnHost);
  llvm::append_range(buffers, stagingOf(step, simulation.stepSeconds));

  // What begins or ends when; ends first, as their places are free then.
  struct Change {
    double at;
    bool isBegin;
    const Placed *placed;
  };
  std::vector<Change> changes;
  for (const Placed &placed : buffers) {
    if (placed.begin < lasting || !placed.isUsed || placed.to <= placed.from)
      continue;
    changes.push_back({placed.from, true, &placed});
    changes.push_back({placed.to, false, &placed});
  }
  llvm::sort(changes, [](const Change &a, const Change &b) {
    return std::tie(a.at, a.isBegin, a.placed) <
           std::tie(b.at, b.isBegin, b.placed);
  });
  std::multimap<int64_t, int64_t> used;
  curve.steps.push_back({0, curve.lasting, ""});
  double peak = curve.lasting, peakTime = 0;
  for (size_t i = 0; i < changes.size(); ++i) {
    const Change &change = changes[i];
    const Placed &placed = *change.placed;
    if (change.isBegin) {
      used.insert({placed.begin, placed.end});
    } else {
      auto [it, end] = used.equal_range(placed.begin);
      while (it != end && it->second != placed.end)
        ++it;
      used.erase(it);
    }
    if (i + 1 < changes.size() && changes[i + 1].at == change.at)
      continue;
    double bytes = curve.lasting + double(unionOf(used));
    curve.steps.push_back(
        {change.at, bytes,
         change.isBegin ? placed.firstLayer : placed.lastLayer});
    if (bytes > peak) {
      peak = bytes;
      peakTime = change.at;
    }
  }
  // Skipped trips are drawn at the peak of the simulated ones.
  for (const SimSpan &span : simulation.spans)
    if (!hasStages && span.inClass == inClass && span.times == 0) {
      MemoryStep level{span.begin, 0, span.layer};
      auto it = curve.steps.begin();
      for (; it != curve.steps.end() && it->at <= span.begin; ++it)
        level.bytes = std::max(level.bytes, it->bytes);
      curve.steps.insert(it, level);
    }
  curve.atPeak = holdersAt(buffers, peakTime, lasting);
  return curve;
}

std::map<StepPlace, LiveBytes> liveBytesOf(spmd::ClassOp classOp) {
  func::FuncOp step = classOp.getFunction(spmd::Phase::step);
  std::vector<spmd::FragmentRun> runs = firstRunsOf(step, /*mostTrips=*/1);
  std::vector<RunAction> actions = flatten(runs);
  std::vector<Placed> buffers =
      placedOf(step, actions, ActionTimes(actions.size()), Purposes(classOp));
  int64_t lasting = classOp.getPersistentBytes().value_or(0);
  llvm::erase_if(buffers, [&](const Placed &placed) {
    return placed.begin < lasting || liesOnHost(placed) || !placed.isUsed;
  });
  llvm::stable_sort(buffers, [](const Placed &a, const Placed &b) {
    return a.begin < b.begin;
  });

  std::map<StepPlace, LiveBytes> places;
  for (auto [index, action] : llvm::enumerate(actions)) {
    auto launch = dyn_cast<spmd::LaunchOp>(action.op);
    if (!launch)
      continue;
    LiveBytes live{double(lasting)};
    int64_t covered = 0;
    for (const Placed &placed : buffers) {
      if (double(index) < placed.from || placed.to <= double(index) ||
          placed.end <= covered)
        continue;
      auto bytes = double(placed.end - std::max(placed.begin, covered));
      covered = placed.end;
      live.all += bytes;
      if (placed.purpose == kGatherBuffer || placed.purpose == kGradientBucket)
        live.inBuckets += bytes;
    }
    LiveBytes &most =
        places[{size_t(action.run - runs.data()), launch.getSection(),
                spmd::layerName(launch.getLoc()), nn::isRecomputed(launch)}];
    if (live.all > most.all)
      most = live;
  }
  return places;
}

MemoryUse memoryUseOf(ModuleOp module, size_t inClass) {
  spmd::ClassOp classOp =
      *std::next(module.getOps<spmd::ClassOp>().begin(), long(inClass));
  MemoryUse use;
  use.arena = double(classOp.getArenaBytes().value_or(0));
  func::FuncOp step = classOp.getFunction(spmd::Phase::step);
  if (!step)
    return use;
  std::vector<spmd::FragmentRun> runs = firstRunsOf(step, /*mostTrips=*/1);
  std::vector<RunAction> actions = flatten(runs);
  std::vector<Placed> buffers =
      placedOf(step, actions, ActionTimes(actions.size()), Purposes(classOp));
  llvm::erase_if(buffers, liesOnHost);
  std::map<std::string, std::multimap<int64_t, int64_t>> intervals, homes;
  for (auto buffer : step.getOps<spmd::BufferOp>())
    if (std::optional<StringRef> kind = buffer.getOffloaded())
      for (int64_t slot = 0; slot < std::max<int64_t>(buffer.getDepth(), 1);
           ++slot) {
        int64_t begin = spmd::offsetOf(buffer, slot);
        homes[kind->str()].emplace(
            begin, begin + spmd::bufferBytes(buffer.getBuffer()));
      }
  use.host = double(classOp.getHostBytes());
  for (const auto &[kind, places] : homes)
    use.offloaded[kind] = double(unionOf(places));
  for (const Placed &placed : buffers)
    intervals[placed.purpose].emplace(placed.begin, placed.end);
  use.gathered = peakOf(buffers, kGatherBuffer);
  use.unreduced = peakOf(buffers, kGradientBucket);
  use.parameters = double(unionOf(intervals[kParameter]));
  use.gradients = double(unionOf(intervals[kGradient]));
  use.optimizer = double(unionOf(intervals[kOptimizerState]));
  return use;
}

} // namespace partita::cost
