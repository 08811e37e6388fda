//===- Descent.cpp - Better plans near a plan -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Moves of one variable first, then of the best pair.
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Solver/Descent.h"
#include <algorithm>
#include <cmath>
#include <tuple>

using namespace partita::search;

Rank::Rank(const Amounts &amounts, double memoryLimit)
    : excess(std::max(0.0, amounts.memory - memoryLimit)),
      seconds(amounts.seconds()), work(amounts.serial + amounts.overlapped),
      memory(amounts.memory) {}

bool Rank::isBelow(const Rank &other) const {
  constexpr double kRounding = 1e-12;
  // What fits, fits without a doubt.
  if ((excess == 0) != (other.excess == 0))
    return excess == 0;
  const double pairs[][3] = {{excess, other.excess, memory},
                             {seconds, other.seconds, seconds},
                             {work, other.work, work},
                             {memory, other.memory, memory}};
  for (const auto &[mine, others, scale] : pairs)
    if (std::abs(mine - others) > kRounding * scale)
      return mine < others;
  return false;
}

namespace {

struct Move {
  unsigned variable, option;
  Amounts change;
  double price;
};

class Descent {
public:
  Descent(const Problem &merged, Choice &choice, const Weights &weights)
      : problem(merged), choice(choice), weights(weights),
        sides(merged.variables.size()), sum(amountsOf(merged, choice)) {
    for (const Edge &edge : merged.edges) {
      size_t columns = merged.variables[edge.second].options.size();
      sides[edge.first].push_back({&edge, edge.second, columns, 1});
      sides[edge.second].push_back({&edge, edge.first, 1, columns});
    }
  }

  void run(DescentOptions options) {
    // A pair that helps is rare, each costs a walk over all moves.
    constexpr unsigned kMostPairs = 16;
    for (unsigned pairs = 0; pairs <= kMostPairs; ++pairs) {
      walk(/*toEqual=*/false);
      if (!options.pairs || !movePair())
        break;
      sum = amountsOf(problem, choice);
    }
    if (options.settle)
      walk(/*toEqual=*/true);
  }

private:
  struct Side {
    const Edge *edge;
    unsigned other;
    size_t own, across;
  };

  const Problem &problem;
  Choice &choice;
  const Weights &weights;
  std::vector<std::vector<Side>> sides;
  Amounts sum;

  static void add(Amounts &to, const Amounts &after, const Amounts &before) {
    to.serial += after.serial - before.serial;
    to.overlapped += after.overlapped - before.overlapped;
    to.memory += after.memory - before.memory;
  }

  Amounts changeOf(unsigned v, unsigned option) const {
    Amounts change;
    const std::vector<Amounts> &options = problem.variables[v].options;
    add(change, options[option], options[choice[v]]);
    for (const Side &side : sides[v]) {
      const Amounts *at = &side.edge->amounts[choice[side.other] * side.across];
      add(change, at[option * side.own], at[choice[v] * side.own]);
    }
    return change;
  }

  Rank rankAfter(Amounts change) const {
    return Rank(change += sum, problem.memoryLimit);
  }

  void walk(bool toEqual) {
    // Each walk makes the plan better; that it also ends where amounts are so
    // large that small ones are lost beside them is seen to here.
    constexpr unsigned kMostWalks = 1000;
    for (unsigned walks = 0; walks < kMostWalks && moveOne(toEqual); ++walks)
      sum = amountsOf(problem, choice);
  }

  /// Walks the variables once; each takes its best option. `toEqual`: moves to
  /// smaller options that leave the rank as it is count too.
  bool moveOne(bool toEqual) {
    bool moved = false;
    for (unsigned v = 0; v < choice.size(); ++v) {
      unsigned before = choice[v], best = before;
      Rank rank(sum, problem.memoryLimit);
      Amounts bestChange;
      for (unsigned option = 0; option < problem.variables[v].options.size();
           ++option) {
        if (option == before)
          continue;
        Amounts change = changeOf(v, option);
        Rank after = rankAfter(change);
        bool better = after.isBelow(rank);
        if (toEqual && !better)
          better = option < best && !rank.isBelow(after);
        if (!better)
          continue;
        best = option;
        rank = after;
        bestChange = change;
      }
      if (best == before)
        continue;
      choice[v] = best;
      sum += bestChange;
      moved = true;
    }
    return moved;
  }

  /// What two moves change together beyond what each changes alone.
  Amounts crossChange(const Move &a, const Move &b) const {
    Amounts change;
    for (const Side &side : sides[a.variable]) {
      if (side.other != b.variable)
        continue;
      const Amounts *table = side.edge->amounts.data();
      auto at = [&](unsigned i, unsigned j) -> const Amounts & {
        return table[i * side.own + j * side.across];
      };
      unsigned i = choice[a.variable], j = choice[b.variable];
      add(change, at(a.option, b.option), at(a.option, j));
      add(change, at(i, j), at(i, b.option));
    }
    return change;
  }

  /// Takes the best two moves of different variables, if they help.
  bool movePair() {
    std::vector<Move> moves;
    for (unsigned v = 0; v < choice.size(); ++v)
      for (unsigned option = 0; option < problem.variables[v].options.size();
           ++option)
        if (option != choice[v]) {
          Amounts change = changeOf(v, option);
          moves.push_back({v, option, change, weights(change)});
        }
    // Two moves far from the best price are no good plan together.
    constexpr size_t kMostMoves = 400;
    if (moves.size() > kMostMoves) {
      std::nth_element(moves.begin(), moves.begin() + kMostMoves, moves.end(),
                       [](const Move &a, const Move &b) {
                         return std::tie(a.price, a.variable, a.option) <
                                std::tie(b.price, b.variable, b.option);
                       });
      moves.resize(kMostMoves);
      std::sort(moves.begin(), moves.end(), [](const Move &a, const Move &b) {
        return std::tie(a.variable, a.option) < std::tie(b.variable, b.option);
      });
    }
    std::vector<char> isNear(choice.size(), 0);
    Rank rank(sum, problem.memoryLimit);
    const Move *first = nullptr, *second = nullptr;
    for (const Move &a : moves) {
      for (const Side &side : sides[a.variable])
        isNear[side.other] = 1;
      for (const Move *b = &a + 1; b != moves.data() + moves.size(); ++b) {
        if (b->variable == a.variable)
          continue;
        Amounts change = a.change;
        change += b->change;
        if (isNear[b->variable])
          change += crossChange(a, *b);
        // Most are worse at first sight.
        if (sum.memory + change.memory - problem.memoryLimit > rank.excess &&
            sum.memory + change.memory > problem.memoryLimit * (1 + 1e-12))
          continue;
        if (rank.excess == 0 &&
            (sum.serial + change.serial > rank.seconds ||
             sum.overlapped + change.overlapped > rank.seconds))
          continue;
        Rank after = rankAfter(change);
        if (!after.isBelow(rank))
          continue;
        rank = after;
        first = &a;
        second = b;
      }
      for (const Side &side : sides[a.variable])
        isNear[side.other] = 0;
    }
    if (!first)
      return false;
    choice[first->variable] = first->option;
    choice[second->variable] = second->option;
    return true;
  }
};

} // namespace

void partita::search::descend(const Problem &merged, Choice &choice,
                              const Weights &weights, DescentOptions options) {
  Descent(merged, choice, weights).run(options);
}
