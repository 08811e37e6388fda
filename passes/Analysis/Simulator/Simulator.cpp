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
#include <numeric>

namespace partita::cost {

namespace {

double totalOf(const SimSpan &span) {
  return double(span.times) * (span.end - span.begin);
}

/// The runtime's own calls are left out, as in the tables of programs.
bool isCall(const SimSpan &span) {
  return span.lane == SimSpan::Lane::comm && span.bytes > 0 &&
         span.layer.rfind('(', 0) != 0;
}

/// After how many steps all is as it was.
int periodOf(const std::vector<SimClass> &classes) {
  size_t period = 1;
  for (const SimClass &each : classes) {
    period = std::lcm(period, std::max<size_t>(each.pace.size(), 1));
    for (const SimAction &action : each.step)
      if (!action.rounds.empty())
        period = std::lcm(period, size_t(action.every) * action.rounds.size());
  }
  return int(period);
}

struct Send {
  double begin, end, bytes;
};

/// The most bytes per second that a rank sends in a tenth of a step.
double peakOf(std::vector<Send> &sends, double step) {
  double window = step / 10, peak = 0;
  if (window <= 0)
    return 0;
  llvm::sort(sends,
             [](const Send &a, const Send &b) { return a.begin < b.begin; });
  // A peak begins where something begins. What began earlier may still go on,
  // but calls of a rank come one after the other.
  for (size_t first = 0; first < sends.size(); ++first) {
    double end = sends[first].begin + window, bytes = 0;
    for (size_t i = first; i < sends.size() && sends[i].begin < end; ++i) {
      const Send &send = sends[i];
      bytes += send.bytes * (std::min(send.end, end) - send.begin) /
               (send.end - send.begin);
    }
    peak = std::max(peak, bytes / window);
  }
  return peak;
}

/// Averages what is played over the steps of a period and over the cohorts of
/// each class.
class MeanStep {
public:
  explicit MeanStep(const std::vector<SimClass> &classes) : classes(classes) {
    bool hasCohorts = llvm::any_of(
        classes, [](const SimClass &each) { return !each.cohorts.empty(); });
    for (auto [c, each] : llvm::enumerate(classes)) {
      places.emplace_back(each.step.size() + each.loops.size(), kNone);
      for (const SimClass &cohort : each.cohorts.empty()
                                        ? llvm::ArrayRef(each)
                                        : llvm::ArrayRef(each.cohorts)) {
        players.push_back({c, double(cohort.ranks) / double(each.ranks)});
        if (hasCohorts)
          cohorts.push_back(cohort);
      }
    }
    result.period = periodOf(played());
  }

  const std::vector<SimClass> &played() const {
    return cohorts.empty() ? classes : cohorts;
  }
  int period() const { return result.period; }

  void add(const SimEngine::Done &done) {
    Player &player = players[done.inClass];
    double weight = player.share / period();
    SimSpan &span = spanOf(player.inClass, done);
    span.begin += weight * done.begin;
    span.met += weight * done.met;
    span.end += weight * done.end;
    span.exposed += weight * done.exposed;
    if (!done.action)
      return addSkippedSends(player, done);
    if (done.action->bytes <= 0)
      return;
    span.bytes += weight * done.action->bytes;
    result.mixedBytes += weight * double(classes[player.inClass].ranks) *
                         done.action->networkBytes;
    if (done.end > done.met)
      player.sends.push_back({done.met, done.end, done.action->bytes});
  }

  Simulation finish(const SimEngine &engine) {
    double begin = 0;
    for (auto [p, player] : llvm::enumerate(players)) {
      if (player.inClass == 0)
        begin += player.share * engine.beginOf(p);
      result.stepSeconds =
          std::max(result.stepSeconds, engine.stepSecondsOf(p));
    }
    for (Player &player : players)
      result.networkPeak = std::max(result.networkPeak,
                                    peakOf(player.sends, result.stepSeconds));
    llvm::erase_if(result.spans,
                   [](const SimSpan &span) { return span.end <= span.begin; });
    for (SimSpan &span : result.spans)
      for (double *time : {&span.begin, &span.met, &span.end})
        *time -= begin;
    return std::move(result);
  }

private:
  static constexpr size_t kNone = SIZE_MAX;

  struct Player {
    size_t inClass;
    /// Of the ranks of its class.
    double share;
    std::vector<Send> sends = {};
  };

  /// What skipped trips send is spread evenly over them.
  void addSkippedSends(Player &player, const SimEngine::Done &done) const {
    const SimClass &program = classes[player.inClass];
    const SimLoop &loop = program.loops[done.place - program.step.size()];
    double bytes = 0;
    for (size_t i = loop.begin; i < loop.end; ++i)
      bytes += double(loop.skipped) * program.step[i].bytes;
    if (bytes > 0 && done.end > done.begin)
      player.sends.push_back({done.begin, done.end, bytes});
  }

  SimSpan &spanOf(size_t c, const SimEngine::Done &done) {
    size_t &place = places[c][done.place];
    if (place != kNone)
      return result.spans[place];
    place = result.spans.size();
    SimSpan &span = result.spans.emplace_back();
    span.inClass = c;
    span.action = done.place;
    if (!done.action) {
      size_t loop = done.place - classes[c].step.size();
      span.name =
          std::to_string(classes[c].loops[loop].skipped) + " more micro-steps";
      span.layer = "(accumulation)";
      span.times = 0;
      return span;
    }
    const SimAction &action = classes[c].step[done.place];
    span.lane = action.kind == SimAction::Kind::wait ? SimSpan::Lane::wait
                : action.stream == SimStream::comm   ? SimSpan::Lane::comm
                                                     : SimSpan::Lane::compute;
    span.name = action.name;
    span.layer = action.layer;
    span.section = action.section;
    span.times = classes[c].timesOf(done.place);
    return span;
  }

  const std::vector<SimClass> &classes;
  std::vector<SimClass> cohorts;
  std::vector<Player> players;
  /// By class and action, where its span is.
  std::vector<std::vector<size_t>> places;
  Simulation result;
};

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
      layer.exposed += double(span->times) * span->exposed;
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
  MeanStep mean(classes);
  auto onDone = [&](const SimEngine::Done &done) { mean.add(done); };
  // A delay goes from peer to peer, one in each step.
  constexpr int kSpreading = 6;
  SimEngine::Options options;
  options.period = mean.period();
  options.measured += std::min(options.period - 1, kSpreading);
  // A long loop fills the pipeline within its own step.
  if (llvm::any_of(classes, [](const SimClass &c) { return !c.loops.empty(); }))
    --options.measured;
  options.steps = options.measured + options.period + 1;
  options.onDone = onDone;
  SimEngine engine(mean.played(), options);
  result.error = engine.run();
  if (!result.error.empty() || classes.empty())
    return result;
  result = mean.finish(engine);
  result.utilisation.resize(classes.size());
  for (const SimSpan &span : result.spans)
    if (span.lane == SimSpan::Lane::compute && result.stepSeconds > 0)
      result.utilisation[span.inClass] += totalOf(span) / result.stepSeconds;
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
    it->exposed += double(span.times) * span.exposed;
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
