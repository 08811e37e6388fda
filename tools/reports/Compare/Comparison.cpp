//===- Comparison.cpp - What was predicted beside what was measured -------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// First the rows and what is predicted of them, then the steps of the trace one
// by one, then sums.
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Compare/Comparison.h"
#include "dialects/SPMD/IR/StepOrder.h"
#include "passes/Analysis/Simulator/CollectiveCost.h"
#include "tools/reports/Compare/Alignment.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/StringExtras.h"
#include <map>
#include <numeric>
#include <set>

using namespace mlir;
using namespace partita::cost;
using llvm::Twine;

namespace partita::compare {

double Pair::accuracy() const {
  if (measured <= 0)
    return predicted <= 0 ? 1 : 0;
  return std::max(0.0, 1 - std::abs(residual()) / measured);
}

Pair &Pair::operator+=(const Pair &other) {
  predicted += other.predicted;
  measured += other.measured;
  return *this;
}

namespace {

double medianOf(std::vector<double> values) {
  if (values.empty())
    return 0;
  llvm::sort(values);
  size_t half = values.size() / 2;
  return values.size() % 2 ? values[half]
                           : (values[half - 1] + values[half]) / 2;
}

double meanOf(const std::vector<double> &values) {
  return std::accumulate(values.begin(), values.end(), 0.0) /
         double(values.size());
}

/// The classes of a module's ranks, and their collectives.
class Ranks {
public:
  explicit Ranks(ModuleOp module) {
    for (auto [c, classOp] : llvm::enumerate(module.getOps<spmd::ClassOp>())) {
      for (int64_t rank : classOp.getRanks())
        classOf[rank] = c;
      scheduledBytes.push_back(classOp.getArenaBytes().value_or(0));
      func::FuncOp step = classOp.getFunction(spmd::Phase::step);
      calls.emplace_back();
      if (step)
        calls.back() = spmd::actionsOf<spmd::CommunicateOp>(step);
    }
  }

  size_t size() const { return classOf.size(); }
  size_t classOfRank(int64_t rank) const { return classOf.at(rank); }
  int64_t bytesOfRank(int64_t rank) const {
    return scheduledBytes[classOf.at(rank)];
  }
  MutableArrayRef<spmd::CommunicateOp> callsOf(size_t c) { return calls[c]; }

private:
  std::map<int64_t, size_t> classOf;
  std::vector<SmallVector<spmd::CommunicateOp>> calls;
  std::vector<int64_t> scheduledBytes;
};

/// The place of a traced collective in its class's list. Released programs
/// number those of the `last` fragments from 0 again; their labels tell.
int64_t numberOf(const TraceSpan &span,
                 MutableArrayRef<spmd::CommunicateOp> calls) {
  if (span.call < 0 || calls[size_t(span.call)].getLabel() == span.name)
    return span.call;
  auto *firstLast = llvm::find_if(calls, [](spmd::CommunicateOp call) {
    auto fragment = call->getParentOfType<spmd::FragmentOp>();
    return fragment && fragment.getLast();
  });
  int64_t number = span.call + (firstLast - calls.begin());
  return number < int64_t(calls.size()) ? number : span.call;
}

class Comparer {
public:
  Comparer(ModuleOp module, const std::vector<SimClass> &classes,
           const Simulation &simulation, const Trace &trace)
      : ranks(module), peers(module), classes(classes), simulation(simulation),
        trace(trace), rowOf(classes.size()), transfers(classes.size()) {
    for (auto [c, program] : llvm::enumerate(classes)) {
      rowOf[c].resize(program.step.size(), kNone);
      for (auto [i, action] : llvm::enumerate(program.step))
        if (action.kind == SimAction::Kind::call)
          actionOfCall[{c, action.index, action.index < 0 ? action.name : ""}] =
              i;
        else if (action.kind == SimAction::Kind::transfer)
          transfers[c].push_back(i);
    }
  }

  llvm::Expected<Comparison> run() {
    if (int64_t(ranks.size()) != trace.ranks)
      return fail("has " + Twine(trace.ranks) + " ranks, expected the " +
                  Twine(ranks.size()) + " of the program");
    result.hasLayers = trace.device == "cpu";
    predict();
    if (llvm::Error error = measure())
      return error;
    finish();
    return std::move(result);
  }

private:
  static constexpr size_t kNone = ~size_t(0);

  llvm::Error fail(const Twine &what) const {
    return llvm::createStringError(trace.name + ": " + what);
  }

  double weightOf(size_t c) const {
    return double(classes[c].ranks) / double(ranks.size());
  }

  /// The row of an action, in which all classes meet.
  size_t place(size_t c, size_t action) {
    size_t &known = rowOf[c][action];
    if (known != kNone)
      return known;
    const SimAction &acts = classes[c].step[action];
    Row row;
    row.layer = acts.layer;
    row.section = acts.section;
    row.isOnComm = acts.stream == SimStream::comm;
    if (acts.kind != SimAction::Kind::launch)
      row.call = acts.name;
    auto [it, isNew] =
        places.insert({{row.call, row.layer,
                        row.call.empty() ? row.section : "", row.isOnComm},
                       rows.size()});
    if (isNew) {
      rows.push_back(std::move(row));
      bases.emplace_back();
    }
    return known = it->second;
  }

  void predict() {
    std::vector<const SimSpan *> ordered;
    for (const SimSpan &span : simulation.spans)
      if (span.times > 0 && !span.isCopy())
        ordered.push_back(&span);
    llvm::stable_sort(ordered, [](const SimSpan *a, const SimSpan *b) {
      return a->begin < b->begin;
    });
    for (const SimSpan *span : ordered) {
      double weight = weightOf(span->inClass) * double(span->times);
      if (span->lane == SimSpan::Lane::wait) {
        result.waiting.predicted += weight * (span->end - span->begin);
        continue;
      }
      size_t at = place(span->inClass, span->action);
      const SimAction &action = classes[span->inClass].step[span->action];
      rows[at].count += weight;
      rows[at].seconds.predicted += weight * (span->end - span->met);
      rows[at].wait.predicted += weight * (span->met - span->begin);
      bases[at][action.basis] += weight * action.seconds;
    }
    // What takes no time by the prediction.
    for (auto [c, program] : llvm::enumerate(classes))
      for (auto [i, action] : llvm::enumerate(program.step))
        if (action.kind == SimAction::Kind::launch ||
            action.kind == SimAction::Kind::call)
          place(c, i);
    result.step.predicted = simulation.stepSeconds;
  }

  /// The steps of the trace that are whole on all ranks. The first ones of a
  /// run are left out where there are others: nothing is warm in them.
  std::vector<int64_t> wholeSteps() const {
    std::map<int64_t, int64_t> known;
    for (const auto &spans : trace.spans)
      for (const TraceSpan &span : spans)
        if (span.kind == TraceSpan::Kind::step)
          ++known[span.step];
    std::vector<int64_t> steps;
    for (auto [step, count] : known)
      if (count == trace.ranks)
        steps.push_back(step);
    constexpr int64_t kCold = 2;
    while (steps.size() > 1 && steps.front() <= kCold)
      steps.erase(steps.begin());
    // Whole periods, where there is one.
    if (auto period = size_t(simulation.period); steps.size() > period)
      steps.erase(steps.begin(),
                  steps.begin() + ptrdiff_t(steps.size() % period));
    return steps;
  }

  llvm::Error measure() {
    bool hasDropped =
        llvm::any_of(trace.droppedSpans, [](int64_t n) { return n > 0; });
    std::vector<std::vector<double>> seconds(rows.size()), waits(rows.size());
    std::vector<double> lengths, waiting;
    std::vector<int64_t> numbers;
    for (int64_t step : wholeSteps()) {
      Sums sums;
      sums.seconds.resize(rows.size());
      sums.waits.resize(rows.size());
      if (llvm::Error error = measureStep(step, sums)) {
        std::string reason = toString(std::move(error));
        if (hasDropped)
          continue;
        return fail("does not follow the program's schedule: " + reason);
      }
      numbers.push_back(step);
      lengths.push_back(sums.step);
      waiting.push_back(sums.waiting);
      for (size_t i = 0; i < rows.size(); ++i) {
        seconds[i].push_back(sums.seconds[i]);
        waits[i].push_back(sums.waits[i]);
      }
    }
    if (lengths.empty())
      return fail(
          "has no step of which all ranks have recorded everything; use a "
          "smaller --trace-steps");
    result.steps = int64_t(lengths.size());
    result.isPeriodic = simulation.period > 1;
    auto typicalOf = [&](const std::vector<double> &values) {
      return result.isPeriodic ? meanOf(values) : medianOf(values);
    };
    result.step.measured = typicalOf(lengths);
    auto typical = std::ranges::min_element(lengths, {}, [&](double length) {
      return std::abs(length - result.step.measured);
    });
    result.typicalStep = numbers[size_t(typical - lengths.begin())];
    result.fastest = *std::min_element(lengths.begin(), lengths.end());
    result.slowest = *std::max_element(lengths.begin(), lengths.end());
    result.waiting.measured = typicalOf(waiting);
    for (size_t i = 0; i < rows.size(); ++i) {
      rows[i].seconds.measured = typicalOf(seconds[i]);
      rows[i].wait.measured = typicalOf(waits[i]);
    }
    return llvm::Error::success();
  }

  /// Of one step, mean of the ranks.
  struct Sums {
    std::vector<double> seconds, waits;
    double step = 0, waiting = 0;
  };

  llvm::Error measureStep(int64_t step, Sums &sums) {
    double share = 1 / double(trace.ranks);
    // When the last rank has begun, by group and how manieth call of it.
    std::map<std::pair<std::string, int64_t>, double> met;
    // A transfer has a key for each message, and moves from the first on.
    struct Call {
      const TraceSpan *span;
      size_t row;
      SmallVector<std::pair<std::string, int64_t>, 1> keys;
    };
    std::vector<Call> calls;
    for (int64_t rank = 0; rank < trace.ranks; ++rank) {
      for (const TraceSpan *span :
           trace.select(rank, step, TraceSpan::Kind::wait))
        sums.waiting += share * span->seconds();
      for (const TraceSpan *span :
           trace.select(rank, step, TraceSpan::Kind::step))
        sums.step += share * span->seconds();
      if (result.hasLayers)
        if (llvm::Error error = addKernels(rank, step, sums))
          return error;
      std::map<std::string, int64_t> counts;
      size_t c = ranks.classOfRank(rank);
      MutableArrayRef<spmd::CommunicateOp> ops = ranks.callsOf(c);
      for (const TraceSpan *call :
           trace.select(rank, step, TraceSpan::Kind::call)) {
        if (call->call < 0 && StringRef(call->name).starts_with("transfer")) {
          auto number = size_t(counts["transfer"]++);
          if (number >= transfers[c].size())
            return llvm::createStringError(
                "rank " + Twine(rank) + " has more than the " +
                Twine(transfers[c].size()) + " transfers of a step");
          size_t action = transfers[c][number];
          calls.push_back({call, rowOf[c][action], {}});
          for (const SimAction &end : classes[c].step[action].messages) {
            const SimMessage &message = classes[c].messages[size_t(end.index)];
            calls.back().keys.emplace_back("channel " +
                                               std::to_string(message.channel),
                                           message.microBatch);
          }
          continue;
        }
        if (call->call >= int64_t(ops.size()))
          return llvm::createStringError(
              "rank " + Twine(rank) + " has a collective " + Twine(call->call) +
              " '" + call->name + "', expected one of " + Twine(ops.size()));
        int64_t number = numberOf(*call, ops);
        std::string group = number < 0
                                ? "runtime " + call->name
                                : peers.groupOf(ops[size_t(number)], rank,
                                                std::max<int64_t>(step - 1, 0));
        auto it = actionOfCall.find({c, number, number < 0 ? call->name : ""});
        size_t row = it == actionOfCall.end() ? kNone : rowOf[c][it->second];
        calls.push_back({call, row, {{group, counts[group]++}}});
      }
    }
    for (const Call &call : calls)
      for (const auto &key : call.keys)
        met[key] = std::max(met[key], call.span->begin);
    for (const Call &call : calls)
      if (size_t at = call.row; at != kNone) {
        double from = call.span->end;
        for (const auto &key : call.keys)
          from = std::min(from, met[key]);
        sums.seconds[at] += share * (call.span->end - from);
        sums.waits[at] += share * (from - call.span->begin);
      }
    return llvm::Error::success();
  }

  llvm::Error addKernels(int64_t rank, int64_t step, Sums &sums) {
    size_t c = ranks.classOfRank(rank);
    KernelActions actions;
    llvm::Error error = alignStep(classes[c], trace, rank, step, actions);
    for (auto [span, action] : actions)
      sums.seconds[place(c, action)] += span->seconds() / double(trace.ranks);
    return error;
  }

  void finish() {
    std::map<Basis, Blame> blames;
    for (auto [row, basis] : llvm::zip_equal(rows, bases)) {
      double most = -1;
      for (auto [which, seconds] : basis)
        if (seconds > most) {
          most = seconds;
          row.basis = which;
        }
      bool isCall = !row.call.empty();
      (isCall         ? result.communicating
       : row.isOnComm ? result.updating
                      : result.computing) += row.seconds;
      if (isCall || result.hasLayers) {
        Blame &blame = blames[row.basis];
        blame.basis = row.basis;
        ++blame.rows;
        blame.seconds += row.seconds;
        blame.off += std::abs(row.seconds.residual());
      }
      (isCall ? result.calls : result.layers).push_back(row);
    }
    if (!result.hasLayers) {
      result.layers.clear();
      result.computing = result.updating = {};
    }
    result.other = {result.step.predicted - result.computing.predicted -
                        result.waiting.predicted,
                    result.step.measured - result.computing.measured -
                        result.waiting.measured};
    for (auto &[basis, blame] : blames)
      result.blames.push_back(blame);
    compareMemory();
    advise();
  }

  void compareMemory() {
    result.plannedBytes = trace.plannedBytes;
    result.arenaBytes = trace.arenaBytes;
    for (int64_t rank = 0; rank < trace.ranks; ++rank) {
      int64_t scheduled = ranks.bytesOfRank(rank);
      int64_t planned = trace.plannedBytes[size_t(rank)];
      int64_t found = trace.arenaBytes[size_t(rank)];
      result.scheduledBytes.push_back(scheduled);
      if (result.memoryFault.empty() &&
          (scheduled != planned || scheduled != found))
        result.memoryFault =
            "the arena of rank " + std::to_string(rank) + " had " +
            std::to_string(found) + " bytes, the program said " +
            std::to_string(planned) + ", expected " + std::to_string(scheduled);
    }
  }

  /// Better constants help where what is off rests on those that were not
  /// measured.
  void advise() {
    constexpr double kGood = 0.95, kMuch = 0.25;
    double off = 0, unsure = 0;
    bool isPreset = false;
    for (const Blame &blame : result.blames) {
      off += blame.off;
      if (blame.basis == Basis::preset || blame.basis == Basis::extrapolated)
        unsure += blame.off;
      isPreset |= blame.basis == Basis::preset && blame.off > kMuch * off;
    }
    if (result.step.accuracy() >= kGood || off <= 0 || unsure < kMuch * off)
      return;
    result.advice =
        isPreset ? "most of the residual rests on presets: measure this "
                   "machine with 'partita profile -o host.json' and name the "
                   "file in the machine file (calibration: host.json)"
                 : "much of the residual rests on times outside of what was "
                   "measured: 'partita profile MODEL -o host.json' measures "
                   "the launches of this model";
  }

  Ranks ranks;
  Peers peers;
  const std::vector<SimClass> &classes;
  const Simulation &simulation;
  const Trace &trace;

  Comparison result;
  std::vector<Row> rows;
  /// Of each row predicted seconds by how sure they are.
  std::vector<std::map<Basis, double>> bases;
  std::map<std::tuple<std::string, std::string, std::string, bool>, size_t>
      places;
  /// By class, place in its list of calls, and of the runtime's the name.
  std::map<std::tuple<size_t, int64_t, std::string>, size_t> actionOfCall;
  /// By class and action.
  std::vector<std::vector<size_t>> rowOf;
  /// By class, the actions that are transfers, in the order of issue.
  std::vector<std::vector<size_t>> transfers;
};

} // namespace

llvm::Expected<Comparison> compare(ModuleOp module,
                                   const std::vector<SimClass> &classes,
                                   const Simulation &simulation,
                                   const Trace &trace) {

  return Comparer(module, classes, simulation, trace).run();
}

} // namespace partita::compare
