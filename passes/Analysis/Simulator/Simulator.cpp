//===- Simulator.cpp - Plays scheduled programs over streams --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Simulator/Simulator.h"
#include "dialects/Dist/IR/OuterStep.h"
#include "passes/Analysis/Simulator/MeanStep.h"
#include "passes/Analysis/Simulator/TraceEvents.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringMap.h"
#include "llvm/Support/raw_ostream.h"
#include <algorithm>
#include <cmath>
#include <map>
#include <ranges>

namespace partita::cost {

/// The runtime's own calls are left out, as in the tables of programs.
static bool isCall(const SimSpan &span) {
  return span.isTransfer || (span.lane == SimSpan::Lane::comm &&
                             span.bytes > 0 && !span.layer.starts_with('('));
}

std::vector<size_t> leadingClassesOf(const std::vector<SimClass> &classes) {
  std::map<int64_t, size_t> first;
  for (auto [c, each] : llvm::enumerate(classes))
    first.try_emplace(each.pipeRank, c);
  return std::ranges::to<std::vector>(std::views::values(first));
}

double Simulation::totalSeconds() const {
  double sum = 0;
  for (const SimCall &call : calls)
    sum += call.total;
  return sum;
}

double Simulation::exposedSeconds() const {
  double sum = 0;
  for (const SimCall &call : calls)
    sum += call.exposed;
  return sum;
}

std::vector<SimLayer> Simulation::layersOf(size_t inClass) const {
  std::vector<const SimSpan *> own;
  for (const SimSpan &span : spans)
    if (span.inClass == inClass && span.times > 0 && !span.isCopy())
      own.push_back(&span);
  llvm::sort(own, [](const SimSpan *a, const SimSpan *b) {
    return a->begin < b->begin;
  });
  std::vector<SimLayer> layers;
  std::map<std::pair<std::string, std::string>, size_t> places;
  for (const SimSpan *span : own) {
    auto [it, isNew] =
        places.insert({{span->layer, span->section}, layers.size()});
    if (isNew)
      layers.push_back({span->layer, span->section});
    SimLayer &layer = layers[it->second];
    double seconds = span->total();
    if (span->lane == SimSpan::Lane::wait) {
      layer.waited += seconds;
    } else if (isCall(*span)) {
      layer.calls += span->times;
      layer.communication += seconds;
      layer.exposed += double(span->times) * span->exposed;
    } else {
      layer.launches += span->times;
      (span->lane == SimSpan::Lane::compute ? layer.compute : layer.update) +=
          seconds;
    }
  }
  return layers;
}

double SimOuterStep::pauseOfStep() const {
  auto fragments = double(dist::countFragments(every, delay));
  return (copySeconds + fragments * refreshSeconds) / double(every);
}

double SimOuterStep::waitOfStep(double inner) const {
  auto fragments = double(dist::countFragments(every, delay));
  double exchange = latencySeconds + exchangeSeconds / fragments;
  return std::max(0.0, exchange - double(delay) * inner) * fragments /
         double(every);
}

/// All replicas go at the pace of the one that the mix holds up most.
static void addOuterStep(const std::vector<SimClass> &classes,
                         Simulation &result) {
  double ranks = 0;
  for (const SimClass &each : classes)
    ranks += double(each.ranks);
  for (const SimClass &each : classes) {
    if (!each.outer)
      return;
    result.networkPeak =
        std::max(result.networkPeak, each.outer->networkBytes / ranks /
                                         each.outer->exchangeSeconds);
    result.outerPauseSeconds =
        std::max(result.outerPauseSeconds, each.outer->pauseOfStep());
    result.outerWaitSeconds = std::max(
        result.outerWaitSeconds, each.outer->waitOfStep(result.stepSeconds));
    result.mixedBytes = each.outer->networkBytes / double(each.outer->every);
  }
  result.stepSeconds += result.outerPauseSeconds + result.outerWaitSeconds;
}

Simulation simulate(const std::vector<SimClass> &classes) {
  Simulation result;
  for (const SimClass &each : classes)
    for (const SimAction &action : each.step)
      if (std::isnan(action.seconds)) {
        result.error = "the kernel '" + action.name + "' has no cost";
        return result;
      }
  MeanStep mean(classes);
  auto onDone = [&](const SimEngine::Done &done) { mean.add(done); };
  // A delay goes from peer to peer, one in each step.
  constexpr int kSpreading = 6;
  SimEngine::Options options;
  options.period = mean.period();
  options.measured += std::min(options.period - 1, kSpreading);
  // Many micro-batches fill the streams within their own step.
  if (llvm::any_of(classes, [](const SimClass &c) {
        return !c.loops.empty() || !c.order.empty();
      }))
    --options.measured;
  options.steps = options.measured + options.period + 1;
  options.onDone = onDone;
  SimEngine engine(mean.played(), options);
  result.error = engine.run();
  if (!result.error.empty() || classes.empty())
    return result;
  result = mean.finish(engine);
  addOuterStep(classes, result);
  result.utilisation.resize(classes.size());
  for (const SimSpan &span : result.spans)
    if (span.lane == SimSpan::Lane::compute && result.stepSeconds > 0)
      result.utilisation[span.inClass] += span.total() / result.stepSeconds;
  result.copies.resize(classes.size());
  for (const SimSpan &span : result.spans) {
    SimCopies &copies = result.copies[span.inClass];
    if (span.isCopy())
      (span.lane == SimSpan::Lane::upload ? copies.uploadedBytes
                                          : copies.downloadedBytes) +=
          double(span.times) * span.bytes;
    else if (span.lane == SimSpan::Lane::wait &&
             classes[span.inClass].step[span.action].awaitsCopy)
      copies.exposed += span.total();
  }
  llvm::StringMap<size_t> rows;
  for (const SimSpan &span : result.spans) {
    if (span.inClass != 0 || !isCall(span))
      continue;
    auto [row, isNew] = rows.try_emplace(span.name, result.calls.size());
    if (isNew)
      result.calls.push_back({span.name, 0, 0, 0, 0, span.layer, 0});
    SimCall &call = result.calls[row->second];
    call.calls += span.times;
    call.bytes += double(span.times) * span.bytes;
    call.total += span.total();
    call.met += double(span.times) * (span.end - span.met);
    call.exposed += double(span.times) * span.exposed;
  }
  return result;
}

static void printTrace(const std::vector<SimClass> &classes,
                       const Simulation &simulation, llvm::raw_ostream &os) {
  constexpr const char *kLanes[] = {"compute", "comm", "compute waits for comm",
                                    "upload", "download"};
  TraceEvents events(os);
  for (auto [i, program] : llvm::enumerate(classes)) {
    events.nameProcess(
        int64_t(i),
        "class " + program.name + " (" + std::to_string(program.ranks) +
            (program.ranks == 1 ? " rank" : " ranks") + "), simulated");
    bool copies =
        i < simulation.copies.size() && simulation.copies[i].bytes() > 0;
    for (int lane = 0; lane < (copies ? 5 : 3); ++lane)
      events.nameLane(int64_t(i), lane, kLanes[lane]);
  }
  for (const SimSpan &span : simulation.spans)
    if (!span.isMean)
      events.addSpan(int64_t(span.inClass), int64_t(span.lane), span.name,
                     span.begin, span.end - span.begin,
                     {span.section, span.layer, span.bytes});
}

std::string traceOf(const std::vector<SimClass> &classes,
                    const Simulation &simulation) {
  std::string text;
  llvm::raw_string_ostream os(text);
  printTrace(classes, simulation, os);
  return text;
}

} // namespace partita::cost
