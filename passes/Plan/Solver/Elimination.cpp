//===- Elimination.cpp - Exact plans, or near ones with a bound -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Bounds by prices, options ruled out by them, and frontiers over what is left.
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Solver/Descent.h"
#include "passes/Plan/Solver/Dual.h"
#include "passes/Plan/Solver/Frontiers.h"
#include "passes/Plan/Solver/Solvers.h"
#include "passes/Plan/Solver/TreeBeam.h"
#include <algorithm>
#include <cmath>
#include <limits>
#include <tuple>

using namespace partita::search;

namespace {

constexpr double kInfinity = std::numeric_limits<double>::infinity();
/// Plans that are better by less than this share are not looked for; sums of a
/// few thousand doubles are right to less. Ten times as much is still called
/// optimal.
constexpr double kNotWorth = 1e-10;
/// Of sums in another order.
constexpr double kRounding = 1e-12;

/// By variable of the core and position in its domain.
using OpenOptions = std::vector<std::vector<char>>;

class Elimination {
public:
  Elimination(const Problem &problem, const EliminationOptions &options)
      : problem(problem), options(options), merged(mergeEdges(problem)),
        domains(allOptions(problem)), sumsLeft(options.mostSums) {
    best.memoryBound = leastAmounts(problem).memory;
  }

  Solution solve();
  Solution solveForMemory();

private:
  const Problem &problem;
  const EliminationOptions &options;
  Problem merged;
  Domains domains;
  uint64_t sumsLeft;

  /// The best plan that fits, if one is known.
  Solution best;
  bool fits = false;
  /// The plan with the least memory so far.
  Choice leanest;
  double leanestMemory = kInfinity;

  // For people.
  uint64_t widestTable = 0;
  unsigned widestFrontier = 0;
  bool wasSplit = false, wasNarrowed = false;

  /// Plans at or above these seconds are of no use.
  double target() const {
    return fits ? best.amounts.seconds() * (1 - kNotWorth) : kInfinity;
  }
  bool isClosed() const { return fits && best.lowerBound >= target(); }
  void raiseBound(double seconds) {
    best.lowerBound = std::max(best.lowerBound, std::min(seconds, target()));
  }

  bool offer(const Choice &choice);
  void improve(Choice choice, const Weights &weights, DescentOptions how = {});
  void improveAll(const Core &core,
                  const std::vector<std::vector<unsigned>> &choices,
                  const Weights &weights);
  BucketTree treeOf(const Core &core);
  void findLeanest();
  Rounding roundingFor() const;
  bool ruleOut(const Weights &weights,
               const std::vector<std::vector<double>> &margins,
               OpenOptions &open) const;
  bool narrowDomains(const Core &core, const OpenOptions &open);
  bool searchBelow(double seconds, unsigned widest, const BucketTree &tree,
                   double memoryLimit, const std::vector<Pass> &passes);
  void searchTree(const BucketTree &tree, double memoryLimit,
                  const std::vector<Pass> &passes);
  bool takeRound();
  Solution finish();
  std::string explanation() const;
};

/// Takes a plan if it is the best so far.
bool Elimination::offer(const Choice &choice) {
  Amounts amounts = amountsOf(problem, choice);
  if (amounts.memory < leanestMemory) {
    leanest = choice;
    leanestMemory = amounts.memory;
  }
  if (amounts.memory > problem.memoryLimit)
    return false;
  if (fits && amounts.seconds() >= best.amounts.seconds())
    return false;
  best.choice = choice;
  best.amounts = amounts;
  fits = true;
  return true;
}

void Elimination::improve(Choice choice, const Weights &weights,
                          DescentOptions how) {
  offer(choice);
  descend(merged, choice, weights, how);
  offer(choice);
}

BucketTree Elimination::treeOf(const Core &core) {
  // A pass over so many entries takes a tenth of a second or less.
  constexpr uint64_t kTablesTogether = 20;
  BucketTree tree(core, options.largestTable,
                  kTablesTogether * options.largestTable);
  widestTable = std::max(widestTable, tree.widestTable());
  wasSplit |= !tree.isExact();
  return tree;
}

/// Looks for the plan with the least memory, and bounds the memory of all.
void Elimination::findLeanest() {
  Rounding rounding = Rounding::below(kInfinity, problem.memoryLimit);
  rounding.dropSerial = rounding.dropOverlapped = true;
  Core core = coreOf(merged, domains, rounding);
  BucketTree tree = treeOf(core);
  Pass pass = tree.passUp({0, 0, 1});
  Choice choice = expand(core, domains, tree.decode(pass));
  offer(choice);
  // Down to the bound if need be, then fewer seconds at no more memory.
  Problem lean = merged;
  lean.memoryLimit = std::min(pass.value, leanestMemory);
  descend(lean, choice, {0, 0, 1}, {/*pairs=*/true, /*settle=*/true});
  offer(choice);
  if (amountsOf(problem, choice).memory <= leanestMemory)
    leanest = choice;
  best.memoryBound = tree.isExact() ? leanestMemory : pass.value;
}

Rounding Elimination::roundingFor() const {
  Rounding rounding = Rounding::below(fits ? best.amounts.seconds() : kInfinity,
                                      problem.memoryLimit);
  // What can never bind need not be kept apart.
  Amounts largest = largestAmounts(merged, domains);
  rounding.dropMemory = largest.memory <= problem.memoryLimit;
  rounding.dropSerial = largest.serial <= best.lowerBound;
  rounding.dropOverlapped =
      !rounding.dropSerial && largest.overlapped <= best.lowerBound;
  return rounding;
}

/// Closes options that no plan has that is good enough. False if a variable has
/// none left.
bool Elimination::ruleOut(const Weights &weights,
                          const std::vector<std::vector<double>> &margins,
                          OpenOptions &open) const {
  bool isTimed = weights.serial + weights.overlapped > 0;
  double threshold = isTimed ? target() : 0;
  if (weights.memory > 0)
    threshold += weights.memory * problem.memoryLimit;
  threshold *= 1 + kRounding;
  for (size_t v = 0; v < open.size(); ++v) {
    bool any = false;
    for (size_t i = 0; i < open[v].size(); ++i) {
      open[v][i] &= margins[v][i] <= threshold;
      any |= open[v][i] != 0;
    }
    if (!any)
      return false;
  }
  return true;
}

/// Takes closed options out of the domains, if that leaves much less: the tree
/// has to be built anew.
bool Elimination::narrowDomains(const Core &core, const OpenOptions &open) {
  unsigned before = 0, after = 0;
  for (const std::vector<char> &options : open) {
    before += options.size();
    after += std::count(options.begin(), options.end(), 1);
  }
  constexpr double kMuchLess = 0.9;
  if (after > kMuchLess * before)
    return false;
  for (unsigned v = 0; v < core.size(); ++v) {
    std::vector<unsigned> &domain = domains[core.variables[v]];
    size_t kept = 0;
    for (size_t i = 0; i < domain.size(); ++i)
      if (open[v][i])
        domain[kept++] = domain[i];
    domain.resize(kept);
  }
  dropDominated(merged, domains);
  return true;
}

/// Frontiers over the whole tree, for plans below so many seconds. False if
/// some had to be left out.
bool Elimination::searchBelow(double seconds, unsigned widest,
                              const BucketTree &tree, double memoryLimit,
                              const std::vector<Pass> &passes) {
  FrontierLimits limits;
  limits.widest = std::max(1u, std::min(widest, options.widestFrontier));
  limits.sums = widest < options.widestFrontier ? sumsLeft / 8 : sumsLeft;
  FrontierSearch search =
      searchFrontiers(tree, passes, memoryLimit, seconds, limits);
  sumsLeft -= std::min(sumsLeft, search.sums);
  widestFrontier = std::max(widestFrontier, search.widest);
  double nearest = kInfinity;
  for (const std::vector<unsigned> &options : search.choices) {
    Choice choice = expand(tree.problem(), domains, options);
    nearest = std::min(nearest, amountsOf(problem, choice).seconds());
    offer(choice);
  }
  // No plan that was kept is below the best of the choices; none that was not
  // is below what was left out.
  raiseBound(std::min({seconds, search.leftOut, nearest}));
  return search.leftOut >= std::min(seconds, nearest);
}

/// Looks for the best plan that is left.
void Elimination::searchTree(const BucketTree &tree, double memoryLimit,
                             const std::vector<Pass> &passes) {
  // Few points give a good plan soon, which saves many later on.
  constexpr unsigned kFewPoints = 16, kSomePoints = 256;
  searchBelow(target(), kFewPoints, tree, memoryLimit, passes);
  // The nearer the seconds to the bound, the fewer points there are. Nothing
  // below them is a better bound.
  constexpr double kFirstShare = 1. / 16;
  double step = kFirstShare * (target() - best.lowerBound);
  bool complete = true;
  for (; complete && !isClosed(); step *= 2)
    complete = searchBelow(std::min(best.lowerBound + step, target()),
                           options.widestFrontier, tree, memoryLimit, passes);
  if (complete)
    return;
  wasNarrowed = true;
  searchBelow(target(), kSomePoints, tree, memoryLimit, passes);
}

/// Offers choices of the core, and what is near the best of them.
void Elimination::improveAll(const Core &core,
                             const std::vector<std::vector<unsigned>> &choices,
                             const Weights &weights) {
  std::vector<std::pair<Rank, Choice>> met;
  for (const std::vector<unsigned> &options : choices) {
    Choice choice = expand(core, domains, options);
    offer(choice);
    met.push_back(
        {Rank(amountsOf(problem, choice), problem.memoryLimit), choice});
  }
  std::sort(met.begin(), met.end(), [](const auto &a, const auto &b) {
    auto key = [](const auto &plan) {
      const auto &[rank, choice] = plan;
      return std::tie(rank.excess, rank.seconds, rank.work, choice);
    };
    return key(a) < key(b);
  });
  constexpr size_t kMostStarts = 4;
  for (size_t i = 0; i < met.size() && i < kMostStarts && !isClosed(); ++i)
    improve(met[i].second, weights);
}

/// Prices beside the best ones, which bound partial plans that spend more of
/// one amount than the best plan does, and less of another.
static std::vector<Weights> tiltedPrices(const Weights &weights,
                                         const Rounding &rounding) {
  std::vector<Weights> result;
  bool limited = !rounding.dropMemory;
  if (limited) {
    result.push_back({0, 0, 1});
    if (weights.memory > 0)
      for (double factor : {0.5, 2.0, 0.125, 8.0})
        result.push_back(
            {weights.serial, weights.overlapped, factor * weights.memory});
  }
  if (!rounding.dropSerial && !rounding.dropOverlapped) {
    for (double serial :
         {0.0, 1.0, weights.serial / 2, (1 + weights.serial) / 2})
      if (serial != weights.serial)
        result.push_back({serial, 1 - serial, weights.memory});
    if (limited)
      for (double serial : {0.0, 1.0})
        result.push_back({serial, 1 - serial, 0});
  } else if (limited) {
    result.push_back({weights.serial, weights.overlapped, 0});
  }
  return result;
}

/// Bounds what is left, makes it smaller and looks for a better plan. True if
/// another round is worth it.
bool Elimination::takeRound() {
  Rounding rounding = roundingFor();
  Core core = coreOf(merged, domains, rounding);
  if (core.size() == 0) {
    // One plan is left, which fits or does not.
    Choice choice = expand(core, domains, {});
    offer(choice);
    Amounts amounts = amountsOf(problem, choice);
    raiseBound(amounts.memory <= problem.memoryLimit ? amounts.seconds()
                                                     : kInfinity);
    return false;
  }
  BucketTree tree = treeOf(core);
  double memoryLimit = rounding.dropMemory ? kInfinity : problem.memoryLimit;
  DualOptions how;
  how.plan =
      fits ? best.amounts.seconds() : amountsOf(problem, leanest).seconds();
  // As many passes as take some tenths of a second at most, and as many of them
  // kept as take some hundred megabytes.
  constexpr uint64_t kEntries = 1u << 28, kNumbers = 1u << 25;
  how.passes = std::clamp<uint64_t>(kEntries / tree.totalEntries(), 8, 40);
  how.kept = std::clamp<uint64_t>(kNumbers / tree.messageEntries(), 1, 6);
  DualBound dual = bestBound(tree, memoryLimit, how);
  raiseBound(dual.seconds);
  improveAll(core, dual.choices, dual.weights);
  if (isClosed())
    return false;
  constexpr unsigned kBeam = 32;
  improveAll(core, beamDown(tree, dual.passes, memoryLimit, kBeam),
             dual.weights);
  if (fits)
    improve(best.choice, dual.weights, {/*pairs=*/true});
  raiseBound(dual.seconds);
  if (isClosed())
    return false;

  OpenOptions open(core.size());
  for (unsigned v = 0; v < core.size(); ++v)
    open[v].assign(core.width(v), 1);
  std::vector<Pass> passes;
  auto addPass = [&](Pass pass) {
    Weights weights = pass.weights;
    passes.push_back(std::move(pass));
    return ruleOut(weights, tree.passDown(passes.back()), open);
  };
  bool any = addPass(std::move(dual.passes.front()));
  if (any && narrowDomains(core, open))
    return true;
  // Two numbers for each entry of a message and pass.
  dual.passes.clear();
  size_t mostPasses =
      std::max<uint64_t>(1, kNumbers / (2 * tree.messageEntries()));
  for (const Weights &weights : tiltedPrices(dual.weights, rounding))
    if (any && passes.size() < mostPasses)
      any = addPass(tree.passUp(weights));
  if (!any) {
    raiseBound(kInfinity);
    return false;
  }
  if (narrowDomains(core, open))
    return true;
  if (tree.isExact())
    searchTree(tree, memoryLimit, passes);
  return false;
}

std::string Elimination::explanation() const {
  std::string text = "variable elimination, " +
                     std::to_string(problem.variables.size()) +
                     " variables, widest table " + std::to_string(widestTable);
  if (widestFrontier > 0)
    text += ", " + std::to_string(widestFrontier) + " points";
  if (wasSplit)
    text += ", some variables split to keep tables small";
  if (wasNarrowed)
    text += ", some frontiers narrowed";
  return text;
}

Solution Elimination::finish() {
  if (!fits) {
    best.choice = leanest;
    best.amounts = amountsOf(problem, leanest);
    best.status = Status::doesNotFit;
    best.lowerBound = std::min(best.lowerBound, best.amounts.seconds());
  } else {
    Choice settled = best.choice;
    descend(merged, settled, {0.5, 0.5, 0}, {/*pairs=*/false, /*settle=*/true});
    Amounts amounts = amountsOf(problem, settled);
    if (amounts.memory <= problem.memoryLimit &&
        amounts.seconds() <= best.amounts.seconds() * (1 + kRounding)) {
      best.choice = settled;
      best.amounts = amounts;
    }
    best.status = Status::bounded;
    if (best.lowerBound >= best.amounts.seconds() * (1 - 10 * kNotWorth)) {
      best.status = Status::optimal;
      best.lowerBound = best.amounts.seconds();
    }
  }
  best.how = explanation();
  return std::move(best);
}

Solution Elimination::solve() {
  dropDominated(merged, domains);
  Choice start;
  for (size_t v = 0; v < domains.size(); ++v) {
    const std::vector<Amounts> &options = merged.variables[v].options;
    start.push_back(*std::min_element(
        domains[v].begin(), domains[v].end(), [&](unsigned a, unsigned b) {
          return options[a].serial + options[a].overlapped <
                 options[b].serial + options[b].overlapped;
        }));
  }
  improve(start, {0.5, 0.5, 0});
  if (!fits) {
    findLeanest();
    if (best.memoryBound > problem.memoryLimit)
      return finish();
    improve(leanest, {0.5, 0.5, 0});
  }
  constexpr unsigned kMostRounds = 12;
  for (unsigned round = 0; round < kMostRounds && !isClosed(); ++round)
    if (!takeRound())
      break;
  return finish();
}

Solution Elimination::solveForMemory() {
  dropDominated(merged, domains);
  findLeanest();
  best.choice = leanest;
  best.amounts = amountsOf(problem, leanest);
  best.status = best.amounts.memory <= problem.memoryLimit ? Status::bounded
                                                           : Status::doesNotFit;
  best.lowerBound = leastAmounts(problem).seconds();
  best.how = explanation();
  return std::move(best);
}

} // namespace

double Solution::gap() const {
  double seconds = amounts.seconds();
  if (!(seconds > 0))
    return 0;
  return std::clamp((seconds - lowerBound) / seconds, 0.0, 1.0);
}

static Solution refused(const std::string &why) {
  Solution solution;
  solution.how = "no problem: " + why;
  return solution;
}

Solution
partita::search::solveByElimination(const Problem &problem,
                                    const EliminationOptions &options) {
  if (std::string wrong = problem.check(); !wrong.empty())
    return refused(wrong);
  return Elimination(problem, options).solve();
}

Solution partita::search::solveForMemory(const Problem &problem,
                                         const EliminationOptions &options) {
  if (std::string wrong = problem.check(); !wrong.empty())
    return refused(wrong);
  return Elimination(problem, options).solveForMemory();
}
