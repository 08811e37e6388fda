//===- Beam.cpp - The best partial plans, variable by variable ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Beam search whose bound needs no tables but the problem's own, so that it
// works for graphs of any width.
//
//===----------------------------------------------------------------------===//

#include "passes/AutoPlan/Solver/Descent.h"
#include "passes/AutoPlan/Solver/ParetoFilter.h"
#include "passes/AutoPlan/Solver/Solvers.h"
#include <algorithm>
#include <array>
#include <cmath>
#include <limits>
#include <tuple>

using namespace partita::search;

namespace {

/// Of sums in another order.
constexpr double kRounding = 1e-12;
/// Prices at which the two streams make one number: a plan takes at least each
/// of these.
constexpr std::array<double, 5> kSerialShares = {0, 0.25, 0.5, 0.75, 1};

/// What something costs at least: at each share, and in bytes.
struct Floor {
  std::array<double, kSerialShares.size()> seconds{};
  double memory = 0;

  static Floor of(const Amounts &amounts) {
    Floor floor;
    for (size_t k = 0; k < kSerialShares.size(); ++k)
      floor.seconds[k] = kSerialShares[k] * amounts.serial +
                         (1 - kSerialShares[k]) * amounts.overlapped;
    floor.memory = amounts.memory;
    return floor;
  }
  /// Whatever option is taken.
  static Floor of(const std::vector<Amounts> &options) {
    Floor least = of(options.front());
    for (const Amounts &option : options) {
      Floor floor = of(option);
      for (size_t k = 0; k < kSerialShares.size(); ++k)
        least.seconds[k] = std::min(least.seconds[k], floor.seconds[k]);
      least.memory = std::min(least.memory, floor.memory);
    }
    return least;
  }
  Floor &operator+=(const Floor &other) {
    for (size_t k = 0; k < kSerialShares.size(); ++k)
      seconds[k] += other.seconds[k];
    memory += other.memory;
    return *this;
  }
  double bound() const {
    return *std::max_element(seconds.begin(), seconds.end());
  }
};

/// A partial plan: an option of each variable so far.
struct Partial {
  Amounts amounts;
  double bound = 0;
  /// Of the variables that have edges to ones that are still to come.
  std::vector<unsigned> open;
  /// The partial plan it continues, and with which option.
  unsigned before = 0, option = 0;
};

class Beam {
public:
  Beam(const Problem &problem, unsigned width)
      : problem(problem), merged(mergeEdges(problem)),
        width(std::max(width, 1u)), edgesOf(merged.variables.size()) {
    for (const Edge &edge : merged.edges) {
      edgesOf[edge.first].push_back(&edge);
      edgesOf[edge.second].push_back(&edge);
    }
  }
  Solution solve();

private:
  const Problem &problem;
  Problem merged;
  unsigned width;
  std::vector<std::vector<const Edge *>> edgesOf;
  std::vector<unsigned> order, place;
  /// By number of variables that are decided: what the others cost at least.
  std::vector<Floor> rest;
  bool cut = false;
  /// By number of variables that are decided: the plans before, as (before,
  /// option).
  std::vector<std::vector<std::pair<unsigned, unsigned>>> steps;

  void chooseOrder();
  void boundRests();
  std::vector<Partial> extend(const std::vector<Partial> &plans, unsigned step);
  void dropBeaten(std::vector<Partial> &plans);
  void cutToWidth(std::vector<Partial> &plans);
  Choice choiceOf(unsigned plan) const;
  unsigned otherEnd(const Edge &edge, unsigned v) const {
    return edge.first == v ? edge.second : edge.first;
  }
};

/// Always the variable after which fewest are open; of equals the one with
/// fewest edges to what is still to come, then the first.
void Beam::chooseOrder() {
  unsigned count = merged.variables.size();
  // By variable: its edges to variables that are not decided.
  std::vector<int> edgesLeft(count);
  for (unsigned v = 0; v < count; ++v)
    edgesLeft[v] = edgesOf[v].size();
  place.assign(count, count);
  for (unsigned step = 0; step < count; ++step) {
    unsigned best = count;
    std::pair<int, int> least;
    for (unsigned v = 0; v < count; ++v) {
      if (place[v] != count)
        continue;
      // It opens where it has edges left, and closes those that wait for it
      // alone.
      int change = edgesLeft[v] > 0;
      for (const Edge *edge : edgesOf[v]) {
        unsigned other = otherEnd(*edge, v);
        change -= place[other] != count && edgesLeft[other] == 1;
      }
      std::pair<int, int> price{change, edgesLeft[v]};
      if (best == count || price < least) {
        best = v;
        least = price;
      }
    }
    place[best] = step;
    order.push_back(best);
    for (const Edge *edge : edgesOf[best])
      --edgesLeft[otherEnd(*edge, best)];
  }
}

void Beam::boundRests() {
  unsigned count = order.size();
  rest.resize(count + 1);
  for (unsigned step = count; step-- > 0;) {
    unsigned v = order[step];
    rest[step] = rest[step + 1];
    rest[step] += Floor::of(merged.variables[v].options);
    for (const Edge *edge : edgesOf[v])
      if (place[otherEnd(*edge, v)] < step)
        rest[step] += Floor::of(edge->amounts);
  }
}

/// All plans that continue some by an option of the next variable and may still
/// fit.
std::vector<Partial> Beam::extend(const std::vector<Partial> &plans,
                                  unsigned step) {
  unsigned v = order[step];
  const std::vector<Amounts> &options = merged.variables[v].options;
  auto isOpen = [&](unsigned w, unsigned after) {
    return std::any_of(
        edgesOf[w].begin(), edgesOf[w].end(),
        [&](const Edge *edge) { return place[otherEnd(*edge, w)] > after; });
  };
  // The variables that were open before, in the order of the partial plans'
  // options, and which of them stay so.
  std::vector<unsigned> openBefore, staying;
  for (unsigned i = 0; i < step; ++i) {
    if (!isOpen(order[i], step - 1))
      continue;
    if (isOpen(order[i], step))
      staying.push_back(openBefore.size());
    openBefore.push_back(order[i]);
  }
  bool opens = isOpen(v, step);
  std::vector<std::pair<const Edge *, unsigned>> back;
  for (const Edge *edge : edgesOf[v])
    for (unsigned slot = 0; slot < openBefore.size(); ++slot)
      if (openBefore[slot] == otherEnd(*edge, v))
        back.push_back({edge, slot});
  double limit = problem.memoryLimit * (1 + kRounding);
  std::vector<Partial> longer;
  for (unsigned p = 0; p < plans.size(); ++p)
    for (unsigned option = 0; option < options.size(); ++option) {
      Partial next;
      next.amounts = plans[p].amounts + options[option];
      for (auto [edge, slot] : back) {
        unsigned there = plans[p].open[slot];
        size_t columns = merged.variables[edge->second].options.size();
        next.amounts +=
            edge->amounts[edge->first == v ? option * columns + there
                                           : there * columns + option];
      }
      Floor floor = Floor::of(next.amounts);
      floor += rest[step + 1];
      if (floor.memory > limit)
        continue;
      next.bound = floor.bound();
      for (unsigned slot : staying)
        next.open.push_back(plans[p].open[slot]);
      if (opens)
        next.open.push_back(option);
      next.before = p;
      next.option = option;
      longer.push_back(std::move(next));
    }
  return longer;
}

/// Of plans that are the same to all that is still to come, leaves those that
/// no other one beats.
void Beam::dropBeaten(std::vector<Partial> &plans) {
  std::stable_sort(
      plans.begin(), plans.end(),
      [](const Partial &a, const Partial &b) { return a.open < b.open; });
  std::vector<Partial> kept;
  ParetoFilter filter;
  for (size_t from = 0; from < plans.size();) {
    size_t to = from;
    filter.clear();
    for (; to < plans.size() && plans[to].open == plans[from].open; ++to)
      filter.add(plans[to].amounts);
    for (uint32_t index : filter.keep())
      kept.push_back(std::move(plans[from + index]));
    from = to;
  }
  plans.swap(kept);
}

/// Leaves the plans with the least bounds, and among them some with the least
/// memory, so that one fits in the end.
void Beam::cutToWidth(std::vector<Partial> &plans) {
  if (plans.size() <= width)
    return;
  cut = true;
  auto byBound = [](const Partial &a, const Partial &b) {
    return std::tie(a.bound, a.amounts.memory, a.before, a.option) <
           std::tie(b.bound, b.amounts.memory, b.before, b.option);
  };
  auto byMemory = [](const Partial &a, const Partial &b) {
    return std::tie(a.amounts.memory, a.bound, a.before, a.option) <
           std::tie(b.amounts.memory, b.bound, b.before, b.option);
  };
  std::sort(plans.begin(), plans.end(), byBound);
  if (std::isfinite(problem.memoryLimit)) {
    unsigned lean = width / 4;
    std::partial_sort(plans.begin() + (width - lean), plans.begin() + width,
                      plans.end(), byMemory);
  }
  plans.resize(width);
}

Choice Beam::choiceOf(unsigned plan) const {
  Choice choice(order.size());
  for (unsigned step = order.size(); step-- > 0;) {
    auto [before, option] = steps[step][plan];
    choice[order[step]] = option;
    plan = before;
  }
  return choice;
}

Solution Beam::solve() {
  chooseOrder();
  boundRests();
  std::vector<Partial> plans(1);
  plans.front().amounts = merged.base;
  for (unsigned step = 0; step < order.size(); ++step) {
    plans = extend(plans, step);
    dropBeaten(plans);
    cutToWidth(plans);
    steps.emplace_back();
    for (const Partial &plan : plans)
      steps.back().push_back({plan.before, plan.option});
  }
  Solution solution;
  solution.how = "beam search, " + std::to_string(order.size()) +
                 " variables, width " + std::to_string(width);
  Floor floor = Floor::of(problem.base);
  floor += rest.front();
  solution.lowerBound = floor.bound();
  solution.memoryBound = floor.memory;
  bool fits = false;
  auto offer = [&](const Choice &choice) {
    Amounts amounts = amountsOf(problem, choice);
    if (amounts.memory > problem.memoryLimit ||
        (fits && amounts.seconds() >= solution.amounts.seconds()))
      return;
    fits = true;
    solution.choice = choice;
    solution.amounts = amounts;
  };
  for (unsigned p = 0; p < plans.size(); ++p)
    offer(choiceOf(p));
  if (!fits) {
    Solution leanest = solveForMemory(problem);
    solution.memoryBound = std::max(solution.memoryBound, leanest.memoryBound);
    solution.how += ", none of which fit; " + leanest.how;
    solution.choice = leanest.choice;
    solution.amounts = leanest.amounts;
    fits = leanest.status != Status::doesNotFit;
    cut = true;
  }
  if (!fits) {
    solution.status = Status::doesNotFit;
    solution.lowerBound =
        std::min(solution.lowerBound, solution.amounts.seconds());
    return solution;
  }
  // Where nothing fell off, the best plan is the best of all.
  if (!cut)
    solution.lowerBound = solution.amounts.seconds();
  Choice better = solution.choice;
  descend(merged, better, {0.5, 0.5, 0}, {/*pairs=*/true, /*settle=*/true});
  offer(better);
  solution.lowerBound =
      std::min(solution.lowerBound, solution.amounts.seconds());
  solution.status =
      solution.lowerBound >= solution.amounts.seconds() * (1 - 1e-9)
          ? Status::optimal
          : Status::bounded;
  return solution;
}

} // namespace

Solution partita::search::solveByBeam(const Problem &problem, unsigned width) {
  if (std::string wrong = problem.check(); !wrong.empty()) {
    Solution solution;
    solution.how = "no problem: " + wrong;
    return solution;
  }
  return Beam(problem, width).solve();
}
