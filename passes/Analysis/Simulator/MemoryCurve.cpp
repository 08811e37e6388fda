//===- MemoryCurve.cpp - What a step's memory is used for, and when -------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Simulator/MemoryCurve.h"

#include "dialects/SPMD/IR/LayerNames.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include <map>

using namespace mlir;

namespace partita::cost {

namespace {

struct Placed {
  int64_t begin = 0, end = 0;
  std::string name, purpose;
  /// Seconds.
  double from = 0, to = 0;
  std::string firstLayer, lastLayer;
  bool isUsed = false;
};

/// When each action of a class begins and ends. Actions that take no time are
/// where the stream stands.
struct ActionTimes {
  std::vector<double> begin, end;

  ActionTimes(const SimClass &program, const Simulation &simulation,
              size_t inClass) {
    begin.assign(program.step.size(), -1);
    end = begin;
    for (const SimSpan &span : simulation.spans)
      if (span.inClass == inClass && span.action < begin.size()) {
        begin[span.action] = span.begin;
        end[span.action] = span.end;
      }
    double now[2] = {0, 0};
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

/// The buffers of a function that begins at `action`, with their lifetimes.
std::vector<Placed> placedOf(func::FuncOp step, size_t action,
                             const ActionTimes &times) {
  std::vector<Placed> buffers;
  llvm::DenseMap<Value, size_t> places;
  for (Operation &op : step.front()) {
    if (auto buffer = dyn_cast<spmd::BufferOp>(op)) {
      Placed placed;
      placed.begin = int64_t(buffer.getOffset());
      placed.end = placed.begin + spmd::bufferBytes(buffer.getBuffer());
      placed.name = buffer.getName().str();
      placed.purpose = spmd::stringifyPurpose(buffer.getPurpose()).str();
      places[buffer.getBuffer()] = buffers.size();
      buffers.push_back(std::move(placed));
      continue;
    }
    if (!isa<spmd::LaunchOp, spmd::CommunicateOp, spmd::RecordOp, spmd::WaitOp>(
            op))
      continue;
    assert(action < times.begin.size() && "an action for every operation");
    std::string layer = spmd::layerName(op.getLoc());
    for (Value operand : op.getOperands()) {
      auto it = places.find(operand);
      if (it == places.end())
        continue;
      Placed &placed = buffers[it->second];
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
    ++action;
  }
  return buffers;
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
  const SimClass &program = classes[inClass];
  ActionTimes times(program, simulation, inClass);
  std::vector<Placed> buffers = placedOf(step, program.tripEnd, times);
  if (program.trips > 0)
    llvm::append_range(
        buffers, placedOf(all[inClass].getFunction(spmd::Phase::accumulate),
                          program.tripBegin, times));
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
  // The later trips are drawn at the peak of the first.
  for (const SimSpan &span : simulation.spans)
    if (span.inClass == inClass && span.times == 0) {
      MemoryStep level{span.begin, 0, span.layer};
      auto it = curve.steps.begin();
      for (; it != curve.steps.end() && it->at <= span.begin; ++it)
        level.bytes = std::max(level.bytes, it->bytes);
      curve.steps.insert(it, level);
    }
  curve.atPeak = holdersAt(buffers, peakTime, lasting);
  return curve;
}

} // namespace partita::cost
