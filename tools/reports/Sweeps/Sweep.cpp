//===- Sweep.cpp - steps on many machines ---------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Sweeps/Sweep.h"
#include "passes/Plan/Request/SplitText.h"
#include "llvm/Support/FormatVariadic.h"
#include <chrono>
#include <map>

using llvm::formatv;

namespace partita::sweep {

namespace {

/// Says on stderr how far a long sweep is.
class Progress {
public:
  explicit Progress(size_t all)
      : all(all), isTerminal(llvm::errs().is_displayed()), begin(now()),
        last(begin) {}
  ~Progress() {
    if (isTerminal && hasSaid)
      llvm::errs() << '\r' << std::string(70, ' ') << '\r';
  }

  void finished(size_t count) {
    double time = now();
    // Short sweeps need no comment, and logs no flood.
    if (count == all || time - last < (isTerminal ? 0.5 : 10) ||
        time - begin < 2)
      return;
    last = time;
    hasSaid = true;
    double left = (time - begin) / double(count) * double(all - count);
    llvm::errs() << (isTerminal ? "\r" : "") << "simulated " << count << " of "
                 << all << " points, about " << formatValue(left, Unit::seconds)
                 << " left" << (isTerminal ? "   " : "\n");
  }

private:
  static double now() {
    return std::chrono::duration<double>(
               std::chrono::steady_clock::now().time_since_epoch())
        .count();
  }

  size_t all;
  bool isTerminal, hasSaid = false;
  double begin, last;
};

std::string resolve(PipelineOptions &pipeline) {
  const cost::Machine &machine = *pipeline.machine;
  if (machine.nodes() > 1 && machine.between.name.empty())
    return "the machine has several nodes but no link between them";
  if (machine.devices() > machine.nodes() && machine.inside.name.empty())
    return "the machine has several devices per node but no link inside nodes";
  int64_t workers = machine.devices() - pipeline.extraRanks();
  if (workers < 1)
    return "the servers leave no device to train on";
  std::string &grid = pipeline.grid;
  size_t star = grid.find('*');
  // Without a grid or a plan file every device trains, unless the search finds
  // it harmful.
  if (pipeline.ranks == 0 && pipeline.planFile.empty() &&
      pipeline.pipeline.widths.empty() &&
      (!pipeline.layout || pipeline.layout->isOpen()) &&
      (grid.empty() || star != grid.npos)) {
    pipeline.ranks = workers;
    pipeline.ranksAreLimit = !pipeline.hasGrid();
  }
  if (star != grid.npos) {
    auto rest = plan::parseGrid(std::string(grid).replace(star, 1, "1"),
                                /*ranks=*/0);
    if (!rest)
      return "grid " + grid + ": " + toString(rest.takeError());
    // The grid is that of one pipeline rank.
    int64_t others = rest->numRanks();
    if (pipeline.pipeline.hasStages())
      others *= pipeline.pipeline.numPipeRanks();
    if (pipeline.ranks == 0 || pipeline.ranks % others != 0)
      return formatv("grid {0}: {1} ranks are not a multiple of {2}", grid,
                     pipeline.ranks, others);
    grid.replace(star, 1, std::to_string(pipeline.ranks / others));
  }
  return frontend::checkPlanOptions(pipeline);
}

StepResult resultOf(StepSimulator &simulator, const SweepPoint &point) {
  return point.result.fits() ? simulator.summarize(point.options)
                             : point.result;
}

std::vector<Variant> gainsOf(StepSimulator &simulator, const SweepPoint &best) {
  std::vector<Variant> gains = best.result.gains;
  if (frontend::isIrFile(simulator.path))
    return gains;
  ModelOptions more = best.asked;
  cost::Machine &machine = *more.pipeline.machine;
  machine.scaleNodes(2);
  // A fixed number of ranks would leave the new nodes idle.
  SweepPoint larger(more);
  if (larger.options.pipeline.ranks > best.options.pipeline.ranks)
    gains.push_back(resultOf(simulator, larger)
                        .as(formatv("nodes ({0})", machine.nodes())));
  more = best.asked;
  more.import.batch *= 2;
  if (more.import.batch > 0)
    gains.push_back(resultOf(simulator, SweepPoint(more))
                        .as(formatv("batch ({0})", more.import.batch)));
  return gains;
}

} // namespace

SweepPoint::SweepPoint(ModelOptions given)
    : asked(std::move(given)), options(asked) {
  result.reason = resolve(options.pipeline);
  result.batch = options.import.batch;
  result.hourPrice = options.pipeline.machine->price();
}

std::string Sweep::enumerate(const ModelOptions &options) {
  using Choice = std::vector<const SweepValue *>;
  std::vector<Choice> choices, bases = {Choice(dimensions.size())};
  for (auto [i, dimension] : llvm::enumerate(dimensions)) {
    if ((choices.size() + bases.size() * dimension.values.size()) *
            machines.size() >
        kMostPoints)
      return formatv("the sweeps make more than {0} points; expected fewer "
                     "values, or --sweep-each",
                     kMostPoints);
    for (const Choice &base : bases)
      for (const SweepValue &value : dimension.values)
        choices.emplace_back(base)[i] = &value;
    if (!eachAlone)
      bases = std::exchange(choices, {});
  }
  for (auto [index, machine] : llvm::enumerate(machines))
    for (const Choice &choice : choices.empty() ? bases : choices) {
      ModelOptions asked = options;
      asked.pipeline.machine = machine;
      if (!attention.empty())
        asked.pipeline.attention = attention[index];
      std::string reason;
      for (auto [dimension, value] : llvm::zip(dimensions, choice))
        if (value && reason.empty())
          reason = dimension.key->apply(*value, asked);
      SweepPoint &point = points.emplace_back(std::move(asked));
      point.machine = index;
      point.values = choice;
      if (!reason.empty())
        point.result.reason = reason;
    }
  return "";
}

llvm::LogicalResult Sweep::run(StepSimulator &simulator) {
  // In this order neighbours share the most phases.
  std::multimap<StepSimulator::Keys, SweepPoint *> queries;
  // A long sweep searches each point less thoroughly than partita compile does.
  constexpr size_t kLongSweep = 16;
  constexpr int kFewFinalists = 3;
  for (SweepPoint &point : points) {
    if (points.size() > kLongSweep)
      point.asked.pipeline.finalists = point.options.pipeline.finalists =
          kFewFinalists;
    if (point.result.fits())
      queries.emplace(StepSimulator::keysOf(point.options), &point);
  }
  Progress progress(queries.size());
  bool isHopeless = !queries.empty();
  for (auto [done, query] : llvm::enumerate(queries)) {
    query.second->result = simulator.summarize(query.second->options);
    isHopeless &= simulator.isHopeless();
    progress.finished(done + 1);
  }
  if (isHopeless) {
    llvm::errs() << queries.begin()->second->result.errors;
    return llvm::failure();
  }
  for (const SweepPoint &point : points)
    if (point.result.fits())
      ranked.push_back(&point);
  if (ranked.empty())
    return llvm::success();
  isByPrice = llvm::all_of(
      ranked, [](auto *point) { return point->result.hourPrice > 0; });
  llvm::stable_sort(ranked, [&](const SweepPoint *a, const SweepPoint *b) {
    return isByPrice
               ? a->result.priceOf(1) < b->result.priceOf(1)
               : a->result.samplesPerSecond() > b->result.samplesPerSecond();
  });
  gains = doublesNodesAndBatch ? gainsOf(simulator, *ranked.front())
                               : ranked.front()->result.gains;
  return llvm::success();
}

std::vector<Variant> simulateBaselines(StepSimulator &simulator,
                                       const SweepPoint &point) {
  int64_t ranks = planner::ranksAskedFor(point.options.pipeline);
  if (frontend::isIrFile(simulator.path) || ranks < 2)
    return {};
  ModelOptions uniform = point.asked;
  uniform.pipeline.ranks = 0;
  uniform.pipeline.layout.reset();
  uniform.pipeline.splits.clear();
  uniform.pipeline.planFile.clear();
  uniform.pipeline.pipeline = {};
  uniform.pipeline.search = planner::SearchMode::off;
  auto simulate = [&](const std::string &grid) {
    uniform.pipeline.grid = grid;
    return resultOf(simulator, SweepPoint(uniform)).as("--grid " + grid);
  };
  std::vector<Variant> plans;
  for (const char *use : {"batch", "model", "domain"})
    plans.push_back(simulate(formatv("{0}:{1}", ranks, use)));
  for (const char *use : {"model+batch", "domain+batch", "paper"}) {
    std::vector<Variant> family;
    for (int64_t rows = 2; rows < ranks; ++rows)
      if (ranks % rows == 0)
        family.push_back(
            simulate(formatv("{0}x{1}:{2}", rows, ranks / rows, use)));
    if (!family.empty())
      plans.push_back(*llvm::min_element(family, [](auto &a, auto &b) {
        return a.reason.empty() && (!b.reason.empty() || a.seconds < b.seconds);
      }));
  }
  return plans;
}

} // namespace partita::sweep
