//===- Simulator.cpp - Plays scheduled programs over streams --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Simulator/Simulator.h"
#include "passes/Analysis/Simulator/SimEngine.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/Support/JSON.h"
#include "llvm/Support/raw_ostream.h"
#include <algorithm>
#include <cmath>
#include <map>

namespace partita::cost {

namespace {

struct Interval {
  double begin, end;
};

/// When the compute stream of a class waits, in order.
std::vector<Interval> waitsOf(const std::vector<SimSpan> &spans,
                              size_t inClass) {
  std::vector<Interval> waits;
  for (const SimSpan &span : spans)
    if (span.inClass == inClass && span.lane == SimSpan::Lane::wait)
      waits.push_back({span.begin, span.end});
  llvm::sort(waits, [](const Interval &a, const Interval &b) {
    return a.begin < b.begin;
  });
  return waits;
}

/// Seconds of [begin, end) that lie in intervals, which are apart.
double overlapWith(const std::vector<Interval> &intervals, double begin,
                   double end) {
  double sum = 0;
  auto first = std::lower_bound(intervals.begin(), intervals.end(), begin,
                                [](const Interval &interval, double time) {
                                  return interval.end < time;
                                });
  for (auto it = first; it != intervals.end() && it->begin < end; ++it)
    sum += std::max(0.0, std::min(end, it->end) - std::max(begin, it->begin));
  return sum;
}

/// Seconds of a call in which the compute stream only waits. What goes on
/// beyond the step is waited for in the next one, which is like this one.
double exposedOf(const SimSpan &call, const std::vector<Interval> &waits,
                 double step) {
  return double(call.times) * overlapWith(waits, call.begin, call.end) +
         overlapWith(waits, call.begin - step, call.end - step);
}

double totalOf(const SimSpan &span) {
  return double(span.times) * (span.end - span.begin);
}

/// By class, the seconds of its trips after the first.
std::vector<double> laterTripsOf(const std::vector<SimClass> &classes,
                                 std::string &error) {
  if (llvm::all_of(classes, [](const SimClass &c) { return c.trips < 2; }))
    return {};
  std::vector<SimClass> micro = classes;
  for (SimClass &each : micro) {
    each.step.resize(each.tripEnd);
    each.trips = 0;
    each.loaderSeconds = 0;
  }
  SimEngine engine(micro, {});
  error = engine.run();
  std::vector<double> seconds;
  for (size_t c = 0; c < classes.size() && error.empty(); ++c)
    seconds.push_back(double(classes[c].trips - 1) * engine.periodOf(c));
  return seconds;
}

/// The runtime's own calls are left out, as in the tables of programs.
bool isCall(const SimSpan &span) {
  return span.lane == SimSpan::Lane::comm && span.bytes > 0 &&
         span.layer.rfind('(', 0) != 0;
}

/// The most bytes per second that a rank of the class sends in a tenth of a
/// step.
double peakOf(const std::vector<SimSpan> &spans, size_t inClass, double step) {
  double window = step / 10, peak = 0;
  if (window <= 0)
    return 0;
  std::vector<const SimSpan *> sends;
  for (const SimSpan &span : spans)
    if (span.inClass == inClass && span.bytes > 0 && span.end > span.met)
      sends.push_back(&span);
  llvm::sort(sends, [](const SimSpan *a, const SimSpan *b) {
    return a->met < b->met;
  });
  // A peak begins where something begins. What began earlier may still go on,
  // but calls of a rank come one after the other.
  for (size_t first = 0; first < sends.size(); ++first) {
    double begin = sends[first]->met, bytes = 0;
    for (size_t i = first; i < sends.size() && sends[i]->met < begin + window;
         ++i) {
      const SimSpan &send = *sends[i];
      double inside = std::min(send.end, begin + window) - send.met;
      bytes += send.bytes * inside / (send.end - send.met);
    }
    peak = std::max(peak, bytes / window);
  }
  return peak;
}

} // namespace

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
    if (span.inClass == inClass && span.times > 0)
      own.push_back(&span);
  llvm::sort(own, [](const SimSpan *a, const SimSpan *b) {
    return a->begin < b->begin;
  });
  std::vector<Interval> waits = waitsOf(spans, inClass);
  std::vector<SimLayer> layers;
  std::map<std::pair<std::string, std::string>, size_t> places;
  for (const SimSpan *span : own) {
    auto [it, isNew] =
        places.insert({{span->layer, span->section}, layers.size()});
    if (isNew)
      layers.push_back({span->layer, span->section});
    SimLayer &layer = layers[it->second];
    double seconds = totalOf(*span);
    if (span->lane == SimSpan::Lane::wait) {
      layer.waited += seconds;
    } else if (isCall(*span)) {
      layer.calls += span->times;
      layer.communication += seconds;
      layer.exposed += exposedOf(*span, waits, stepSeconds);
    } else {
      layer.launches += span->times;
      (span->lane == SimSpan::Lane::compute ? layer.compute : layer.update) +=
          seconds;
    }
  }
  return layers;
}

Simulation simulate(const std::vector<SimClass> &classes) {
  Simulation result;
  for (const SimClass &each : classes)
    for (const SimAction &action : each.step)
      if (std::isnan(action.seconds)) {
        result.error = "the kernel '" + action.name + "' has no cost";
        return result;
      }
  std::vector<double> laterTrips = laterTripsOf(classes, result.error);
  SimEngine::Options options;
  options.laterTrips = laterTrips;
  SimEngine engine(classes, options);
  if (result.error.empty())
    result.error = engine.run();
  if (!result.error.empty() || classes.empty())
    return result;
  double begin = engine.beginOf(0);
  for (size_t c = 0; c < classes.size(); ++c)
    result.stepSeconds = std::max(result.stepSeconds, engine.periodOf(c));
  result.spans = std::move(engine.spans);
  result.utilisation.resize(classes.size());
  for (SimSpan &span : result.spans) {
    span.begin -= begin;
    span.end -= begin;
    span.met -= begin;
    if (span.lane == SimSpan::Lane::compute && result.stepSeconds > 0)
      result.utilisation[span.inClass] += totalOf(span) / result.stepSeconds;
  }
  for (size_t c = 0; c < classes.size(); ++c)
    result.networkPeak = std::max(result.networkPeak,
                                  peakOf(result.spans, c, result.stepSeconds));
  std::vector<Interval> waits = waitsOf(result.spans, 0);
  for (const SimSpan &span : result.spans) {
    if (span.inClass != 0 || !isCall(span))
      continue;
    auto it = llvm::find_if(result.calls, [&](const SimCall &call) {
      return call.name == span.name;
    });
    if (it == result.calls.end())
      it = result.calls.insert(it, {span.name, 0, 0, 0, 0, span.layer, 0});
    it->calls += span.times;
    it->bytes += double(span.times) * span.bytes;
    it->total += totalOf(span);
    it->met += double(span.times) * (span.end - span.met);
    it->exposed += exposedOf(span, waits, result.stepSeconds);
  }
  return result;
}

std::string traceOf(const std::vector<SimClass> &classes,
                    const Simulation &simulation) {
  std::string text;
  llvm::raw_string_ostream stream(text);
  llvm::json::OStream json(stream);
  constexpr const char *kLanes[] = {"compute", "comm",
                                    "compute waits for comm"};
  json.object([&] {
    json.attribute("displayTimeUnit", "ms");
    json.attributeArray("traceEvents", [&] {
      auto name = [&](const char *what, size_t pid, size_t tid,
                      const std::string &text) {
        json.object([&] {
          json.attribute("ph", "M");
          json.attribute("name", what);
          json.attribute("pid", int64_t(pid));
          json.attribute("tid", int64_t(tid));
          json.attributeObject("args", [&] { json.attribute("name", text); });
        });
      };
      for (auto [i, program] : llvm::enumerate(classes)) {
        name("process_name", i, 0,
             "class " + program.name + " (" + std::to_string(program.ranks) +
                 (program.ranks == 1 ? " rank" : " ranks") + "), simulated");
        for (size_t lane = 0; lane < 3; ++lane)
          name("thread_name", i, lane, kLanes[lane]);
      }
      for (const SimSpan &span : simulation.spans)
        json.object([&] {
          json.attribute("ph", "X");
          json.attribute("name", span.name);
          json.attribute("pid", int64_t(span.inClass));
          json.attribute("tid", int64_t(span.lane));
          json.attribute("ts", 1e6 * span.begin);
          json.attribute("dur", 1e6 * (span.end - span.begin));
          json.attributeObject("args", [&] {
            if (!span.section.empty())
              json.attribute("phase", span.section);
            if (!span.layer.empty())
              json.attribute("layer", span.layer);
            if (span.bytes > 0)
              json.attribute("bytes", int64_t(span.bytes));
          });
        });
    });
  });
  return text + "\n";
}

} // namespace partita::cost
