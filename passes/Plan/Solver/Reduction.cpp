//===- Reduction.cpp - What is left to decide -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Merged edges, dominated options, the core and its rounding.
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Solver/Reduction.h"
#include <algorithm>
#include <cmath>
#include <map>
#include <numeric>

using namespace partita::search;

Domains partita::search::allOptions(const Problem &problem) {
  Domains domains;
  for (const Variable &variable : problem.variables) {
    std::vector<unsigned> options(variable.options.size());
    std::iota(options.begin(), options.end(), 0);
    domains.push_back(std::move(options));
  }
  return domains;
}

Problem partita::search::mergeEdges(const Problem &problem) {
  Problem merged;
  merged.variables = problem.variables;
  merged.base = problem.base;
  merged.memoryLimit = problem.memoryLimit;
  std::map<std::pair<unsigned, unsigned>, std::vector<Amounts>> tables;
  for (const Edge &edge : problem.edges) {
    bool turned = edge.first > edge.second;
    unsigned first = std::min(edge.first, edge.second);
    unsigned second = std::max(edge.first, edge.second);
    size_t rows = problem.variables[first].options.size();
    size_t columns = problem.variables[second].options.size();
    std::vector<Amounts> &table = tables[{first, second}];
    table.resize(rows * columns);
    for (size_t i = 0; i < rows; ++i)
      for (size_t j = 0; j < columns; ++j)
        table[i * columns + j] +=
            edge.amounts[turned ? j * rows + i : i * columns + j];
  }
  for (auto &[ends, table] : tables)
    merged.edges.push_back({ends.first, ends.second, std::move(table)});
  return merged;
}

//===----------------------------------------------------------------------===//
// The core
//===----------------------------------------------------------------------===//

namespace {

/// The power of two at or above a number, divided by 2^48.
double unitFor(double number) {
  if (!(number > 0) || std::isinf(number))
    return 0;
  return std::exp2(std::ceil(std::log2(number)) - 48);
}

double roundDown(double number, double unit, double cap) {
  if (number >= cap)
    return cap;
  return unit > 0 ? std::floor(number / unit) * unit : number;
}

} // namespace

Rounding Rounding::below(double seconds, double memory) {
  Rounding rounding;
  rounding.secondsUnit = unitFor(seconds);
  if (rounding.secondsUnit > 0)
    rounding.secondsCap = std::exp2(50) * rounding.secondsUnit;
  rounding.memoryUnit = unitFor(memory);
  if (rounding.memoryUnit > 0)
    rounding.memoryCap = std::exp2(50) * rounding.memoryUnit;
  return rounding;
}

Amounts Rounding::operator()(Amounts amounts) const {
  return {dropSerial ? 0 : roundDown(amounts.serial, secondsUnit, secondsCap),
          dropOverlapped
              ? 0
              : roundDown(amounts.overlapped, secondsUnit, secondsCap),
          dropMemory ? 0 : roundDown(amounts.memory, memoryUnit, memoryCap)};
}

Core partita::search::coreOf(const Problem &merged, const Domains &domains,
                             const Rounding &rounding) {
  constexpr unsigned kDecided = ~0u;
  Core core;
  core.base = rounding(merged.base);
  std::vector<unsigned> position(merged.variables.size(), kDecided);
  for (unsigned v = 0; v < merged.variables.size(); ++v) {
    const std::vector<Amounts> &options = merged.variables[v].options;
    if (domains[v].size() == 1) {
      core.base += rounding(options[domains[v].front()]);
      continue;
    }
    position[v] = core.variables.size();
    core.variables.push_back(v);
    std::vector<Amounts> &unary = core.unary.emplace_back();
    for (unsigned option : domains[v])
      unary.push_back(rounding(options[option]));
  }
  for (const Edge &edge : merged.edges) {
    size_t columns = merged.variables[edge.second].options.size();
    const std::vector<unsigned> &rows = domains[edge.first];
    const std::vector<unsigned> &others = domains[edge.second];
    unsigned first = position[edge.first], second = position[edge.second];
    auto at = [&](size_t i, size_t j) {
      return rounding(edge.amounts[rows[i] * columns + others[j]]);
    };
    if (first == kDecided && second == kDecided) {
      core.base += at(0, 0);
    } else if (first == kDecided) {
      for (size_t j = 0; j < others.size(); ++j)
        core.unary[second][j] += at(0, j);
    } else if (second == kDecided) {
      for (size_t i = 0; i < rows.size(); ++i)
        core.unary[first][i] += at(i, 0);
    } else {
      Edge &inner = core.edges.emplace_back();
      inner.first = first;
      inner.second = second;
      inner.amounts.reserve(rows.size() * others.size());
      for (size_t i = 0; i < rows.size(); ++i)
        for (size_t j = 0; j < others.size(); ++j)
          inner.amounts.push_back(at(i, j));
    }
  }
  return core;
}

Amounts Core::amountsOf(const std::vector<unsigned> &options) const {
  Amounts sum = base;
  for (unsigned v = 0; v < size(); ++v)
    sum += unary[v][options[v]];
  for (const Edge &edge : edges)
    sum += edge.amounts[options[edge.first] * width(edge.second) +
                        options[edge.second]];
  return sum;
}

Choice partita::search::expand(const Core &core, const Domains &domains,
                               const std::vector<unsigned> &options) {
  Choice choice;
  for (const std::vector<unsigned> &domain : domains)
    choice.push_back(domain.front());
  for (unsigned v = 0; v < core.size(); ++v)
    choice[core.variables[v]] = domains[core.variables[v]][options[v]];
  return choice;
}

Amounts partita::search::largestAmounts(const Problem &merged,
                                        const Domains &domains) {
  Amounts sum = merged.base;
  auto raise = [](Amounts &largest, const Amounts &other) {
    largest.serial = std::max(largest.serial, other.serial);
    largest.overlapped = std::max(largest.overlapped, other.overlapped);
    largest.memory = std::max(largest.memory, other.memory);
  };
  for (unsigned v = 0; v < merged.variables.size(); ++v) {
    Amounts largest;
    for (unsigned option : domains[v])
      raise(largest, merged.variables[v].options[option]);
    sum += largest;
  }
  for (const Edge &edge : merged.edges) {
    size_t columns = merged.variables[edge.second].options.size();
    Amounts largest;
    for (unsigned i : domains[edge.first])
      for (unsigned j : domains[edge.second])
        raise(largest, edge.amounts[i * columns + j]);
    sum += largest;
  }
  return sum;
}

Amounts partita::search::leastAmounts(const Problem &problem) {
  Amounts sum = problem.base;
  auto addLeast = [&](const std::vector<Amounts> &options) {
    Amounts least = options.front();
    for (const Amounts &option : options) {
      least.serial = std::min(least.serial, option.serial);
      least.overlapped = std::min(least.overlapped, option.overlapped);
      least.memory = std::min(least.memory, option.memory);
    }
    sum += least;
  };
  for (const Variable &variable : problem.variables)
    addLeast(variable.options);
  for (const Edge &edge : problem.edges)
    addLeast(edge.amounts);
  return sum;
}

//===----------------------------------------------------------------------===//
// Dominated options
//===----------------------------------------------------------------------===//

namespace {

/// An edge as one of its ends sees it.
struct Side {
  const Edge *edge;
  unsigned other;
  /// Steps in the table for an option of this end and of the other.
  size_t own, across;
};

/// Whether option `a` of a variable costs at least what `b` does, whatever the
/// others are.
bool isDominated(const Variable &variable, const std::vector<Side> &sides,
                 const Domains &domains, unsigned a, unsigned b) {
  const Amounts &left = variable.options[a], &right = variable.options[b];
  double serial = left.serial - right.serial;
  double overlapped = left.overlapped - right.overlapped;
  double memory = left.memory - right.memory;
  for (const Side &side : sides) {
    double least[3] = {kLargestAmount, kLargestAmount, kLargestAmount};
    for (unsigned j : domains[side.other]) {
      const Amounts &l = side.edge->amounts[a * side.own + j * side.across];
      const Amounts &r = side.edge->amounts[b * side.own + j * side.across];
      least[0] = std::min(least[0], l.serial - r.serial);
      least[1] = std::min(least[1], l.overlapped - r.overlapped);
      least[2] = std::min(least[2], l.memory - r.memory);
    }
    serial += least[0];
    overlapped += least[1];
    memory += least[2];
  }
  return serial >= 0 && overlapped >= 0 && memory >= 0;
}

} // namespace

unsigned partita::search::dropDominated(const Problem &merged,
                                        Domains &domains) {
  std::vector<std::vector<Side>> sides(merged.variables.size());
  for (const Edge &edge : merged.edges) {
    size_t columns = merged.variables[edge.second].options.size();
    sides[edge.first].push_back({&edge, edge.second, columns, 1});
    sides[edge.second].push_back({&edge, edge.first, 1, columns});
  }
  unsigned dropped = 0;
  // A domain that shrinks may let another one shrink; what more rounds would
  // find is rarely worth them.
  constexpr int kRounds = 3;
  for (int round = 0; round < kRounds; ++round) {
    unsigned before = dropped;
    for (unsigned v = 0; v < domains.size(); ++v) {
      std::vector<unsigned> &domain = domains[v];
      // From the back, so that of equals the first stays.
      for (size_t a = domain.size(); a-- > 0;)
        for (size_t b = 0; b < domain.size(); ++b)
          if (a != b && isDominated(merged.variables[v], sides[v], domains,
                                    domain[a], domain[b])) {
            domain.erase(domain.begin() + a);
            ++dropped;
            break;
          }
    }
    if (dropped == before)
      break;
  }
  return dropped;
}
