//===- Timeline.cpp - When the tasks of buckets are issued ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Timeline.h"
#include "dialects/NN/IR/Pass.h"
#include "passes/Schedule/Fragments.h"

using namespace mlir;
using namespace partita;

bool partita::isIssuedAlone(Operation *op) {
  auto reduce = dyn_cast<spmd::AllReduceOp>(op);
  return reduce ? !isBucketed(reduce) : spmd::isCollective(op);
}

namespace {

/// A bucket, and the fragment that needs it.
using Gather = std::pair<size_t, size_t>;

/// A collective outside the buckets. The mark of a fragment counts as one, so
/// that a task lies in the same fragment in all classes.
struct LayerCollective {
  /// The index of the operation.
  int64_t time = 0;
  /// The axes, and how many collectives over them come before. This is equal on
  /// all members of the communicator.
  std::pair<Attribute, int64_t> identity;
  /// The place in one order that extends those of all classes, from 1.
  size_t place = 0;
};

/// The times of one class's function.
struct ClassTimes {
  ClassTimes(const ClassFunction &of, bool updatesInBackground)
      : buckets(of.memory->getAllBuckets()), arrivals(of.function, true),
        gradients(of.memory->temporaryGradients(of.function)),
        updatesInBackground(updatesInBackground), fragments(of.function) {
    llvm::DenseMap<Attribute, int64_t> issued;
    for (Operation &op : func::FuncOp(of.function).front()) {
      end = arrivals.indexOf(&op);
      if (isIssuedAlone(&op) || isa<spmd::BeginOp>(op)) {
        Attribute axes = op.getAttr("axes");
        collectives.push_back({end, {axes, issued[axes]++}});
      }
      auto read = dyn_cast<nn::ReadOp>(op);
      const Bucket *bucket =
          read ? of.memory->bucketOf(read.getVariable()) : nullptr;
      if (!bucket || !bucket->placements.shardsValue())
        continue;
      VariableUse &use =
          reads[{bucket - buckets.data(), fragments.ofRead(read, end)}];
      use.first = std::min(use.first, end);
      use.last = std::max(use.last, arrivals.lastUseOf(read.getValue()));
    }
  }

  /// The operation that a task must follow.
  int64_t readyAt(const BucketTask &task) const {
    const Bucket &bucket = buckets[task.bucket];
    if (!task.sends)
      return updatesInBackground ? bucket.lastRead : -1;
    if (!bucket.placements.shardsGradient())
      return bucket.ready;
    int64_t ready = 0;
    for (StringRef name : bucket.parameters)
      if (Value gradient = gradients.lookup(name))
        ready = std::max(ready, arrivals.readyAt(gradient.getDefiningOp()));
    return ready;
  }

  /// Chooses the latest time of each gather: `ahead` buckets before its first
  /// read. Those that this class does not read bind nobody.
  void prefetch(ArrayRef<Gather> gathers, size_t ahead) {
    SmallVector<int64_t> needs;
    int64_t wish = -1;
    for (Gather gather : gathers) {
      auto use = reads.find(gather);
      if (use == reads.end()) {
        latest.push_back(TimedTask::kEnd);
        continue;
      }
      needs.push_back(use->second.first - 1);
      if (needs.size() > ahead)
        wish = std::max(wish, needs[needs.size() - 1 - ahead]);
      // Two copies of a bucket at once would be a waste.
      if (auto forward = reads.find({gather.first, 0});
          gather.second > 0 && forward != reads.end())
        wish = std::max(wish, forward->second.last);
      wish = std::max(wish, fragments.markOf(gather.second));
      latest.push_back(std::min(wish, needs.back()));
    }
    for (size_t i = latest.size(); i-- > 1;)
      latest[i - 1] = std::min(latest[i - 1], latest[i]);
  }

  /// The first collective after an operation.
  const LayerCollective *firstAfter(int64_t time) const {
    return llvm::partition_point(collectives, [&](const LayerCollective &each) {
      return each.time <= time;
    });
  }
  /// The first collective whose place is greater than `place`.
  const LayerCollective *firstBeyond(size_t place) const {
    return llvm::partition_point(collectives, [&](const LayerCollective &each) {
      return each.place <= place;
    });
  }

  /// Appends a task behind the collectives up to the place `behind`, and no
  /// earlier than `time`.
  TimedTask &append(TimedTask task, size_t behind, int64_t time) {
    task.start = std::max(time, timeline.empty() ? -1 : timeline.back().start);
    if (const LayerCollective *next = firstBeyond(behind);
        next != collectives.begin())
      task.start = std::max(task.start, std::prev(next)->time);
    return timeline.emplace_back(task);
  }

  void appendGather(Gather gather, size_t number, size_t behind) {
    auto use = reads.find(gather);
    bool isRead = use != reads.end();
    int64_t time = isRead ? latest[number] : -1;
    if (const LayerCollective *next = firstBeyond(behind);
        next != collectives.end())
      time = std::min(time, next->time - 1);
    append({TimedTask::gather, gather.first, gather.second, isRead}, behind,
           time)
        .done = isRead ? use->second.first - 1 : TimedTask::kEnd;
  }

  /// A temporary bucket of gradients is freed when `later` more are sent.
  void freeGradients(size_t later) {
    SmallVector<TimedTask *> sends;
    for (TimedTask &task : timeline)
      if (task.kind == TimedTask::send &&
          buckets[task.bucket].placements.shardsGradient())
        sends.push_back(&task);
    for (auto [i, send] : llvm::enumerate(sends))
      send->done =
          i + later < sends.size() ? sends[i + later]->start : TimedTask::kEnd;
  }

  ArrayRef<Bucket> buckets;
  Arrivals arrivals;
  llvm::StringMap<Value> gradients;
  bool updatesInBackground;
  FragmentMap fragments;
  /// The index of the terminator.
  int64_t end = 0;
  SmallVector<LayerCollective> collectives;
  std::map<Gather, VariableUse> reads;
  /// By the number of the gather.
  std::vector<int64_t> latest;
  Timeline timeline;
};

/// Gives each collective the least place that is greater than that of its
/// predecessor in any class. Orders that contradict each other have no such
/// places; partita-verify-schedule and the checker report them.
void placeCollectives(MutableArrayRef<ClassTimes> classes) {
  llvm::DenseMap<std::pair<Attribute, int64_t>, size_t> places;
  for (bool isSettled = false; !std::exchange(isSettled, true);)
    for (ClassTimes &each : classes) {
      size_t previous = 0;
      for (LayerCollective &collective : each.collectives) {
        size_t &place = places[collective.identity];
        previous = place = std::max(place, previous + 1);
        if (std::exchange(collective.place, place) != place &&
            place <= places.size())
          isSettled = false;
      }
    }
}

/// What any class reads, by how far into its function it first does.
std::vector<Gather> gathersOf(ArrayRef<ClassTimes> classes) {
  std::map<Gather, double> places;
  for (const ClassTimes &each : classes)
    for (auto [gather, use] : each.reads) {
      double &place = places.try_emplace(gather, 1).first->second;
      place = std::min(place, double(use.first) / double(each.end));
    }
  std::vector<Gather> ordered;
  llvm::append_range(ordered, llvm::make_first_range(places));
  llvm::stable_sort(ordered, [&](Gather a, Gather b) {
    return std::pair(a.second, places[a]) < std::pair(b.second, places[b]);
  });
  return ordered;
}

/// The sends and updates that do not wait for the end of the step.
std::vector<BucketTask> earlyTasks(const ClassFunction &of,
                                   const CommunicationOrder &order) {
  std::optional<spmd::Phase> phase = spmd::phaseOf(of.function);
  if (phase == spmd::Phase::step && order.overlap)
    return order.tasks;
  std::vector<BucketTask> tasks;
  if (phase == spmd::Phase::step || phase == spmd::Phase::accumulate)
    for (auto [number, bucket] : llvm::enumerate(of.memory->getBuckets()))
      if (bucket.placements.shardsGradient())
        tasks.push_back({number, /*sends=*/true});
  return tasks;
}

} // namespace

std::vector<Timeline> partita::placeTasks(ArrayRef<ClassFunction> functions,
                                          const CommunicationOrder &order) {
  std::vector<ClassTimes> classes;
  for (const ClassFunction &each : functions)
    classes.emplace_back(each, order.updatesInBackground(*each.memory));
  placeCollectives(classes);
  size_t inFlight = order.overlap ? kBucketsInFlight : 0;
  std::vector<Gather> gathers = gathersOf(classes);
  for (ClassTimes &each : classes)
    each.prefetch(gathers, inFlight);

  size_t next = 0;
  // A gather follows the collectives that precede it in every class.
  auto placeOfGather = [&] {
    size_t behind = SIZE_MAX;
    for (const ClassTimes &each : classes)
      if (const LayerCollective *after = each.firstAfter(each.latest[next]);
          after != each.collectives.end())
        behind = std::min(behind, after->place - 1);
    return behind;
  };
  auto appendGather = [&] {
    size_t behind = placeOfGather();
    for (ClassTimes &each : classes)
      each.appendGather(gathers[next], next, behind);
    ++next;
  };
  for (const BucketTask &task : earlyTasks(functions.front(), order)) {
    // Other tasks follow those that precede them in any class.
    size_t behind = 0;
    for (const ClassTimes &each : classes)
      if (const LayerCollective *after = each.firstAfter(each.readyAt(task));
          after != each.collectives.begin())
        behind = std::max(behind, std::prev(after)->place);
    auto cannotWait = [&](const ClassTimes &each) {
      return each.latest[next] <= std::max<int64_t>(each.readyAt(task), 0);
    };
    while (next < gathers.size() &&
           (placeOfGather() < behind || llvm::any_of(classes, cannotWait)))
      appendGather();
    for (ClassTimes &each : classes)
      each.append(
          {task.sends ? TimedTask::send : TimedTask::update, task.bucket},
          behind, std::max<int64_t>(each.readyAt(task), 0));
  }
  while (next < gathers.size())
    appendGather();

  std::vector<Timeline> timelines;
  for (ClassTimes &each : classes) {
    each.freeGradients(inFlight);
    timelines.push_back(std::move(each.timeline));
  }
  return timelines;
}
