//===- Oracles.cpp - The check of solutions -------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// It knows the problem and no solver.
//
//===----------------------------------------------------------------------===//

#include "test/unit/search/Oracles.h"
#include <algorithm>
#include <cmath>
#include <cstdio>

using namespace partita::search;

namespace {

constexpr double kSumTolerance = 1e-9;

bool isNear(double a, double b) {
  return std::abs(a - b) <= kSumTolerance * std::max(std::abs(a), std::abs(b));
}

std::string text(double number) {
  char buffer[32];
  std::snprintf(buffer, sizeof(buffer), "%.9g", number);
  return buffer;
}

std::string variableText(const Problem &problem, size_t v) {
  return "variable " + std::to_string(v) + " (\"" + problem.variables[v].name +
         "\")";
}

/// "" or what is wrong with the choice itself.
std::string choiceFault(const Problem &problem, const Solution &solution) {
  size_t count = problem.variables.size();
  if (solution.choice.size() != count)
    return "the choice has " + std::to_string(solution.choice.size()) +
           " options, expected one for each of " + std::to_string(count) +
           " variables" +
           (solution.how.empty() ? "" : " (" + solution.how + ")");
  for (size_t v = 0; v < count; ++v)
    if (solution.choice[v] >= problem.variables[v].options.size())
      return "option " + std::to_string(solution.choice[v]) + " of " +
             variableText(problem, v) + " is not there, it has " +
             std::to_string(problem.variables[v].options.size());
  return "";
}

/// "" or how the amounts differ from those of the choice.
std::string amountsFault(const Amounts &found, const Amounts &expected) {
  const struct {
    const char *name;
    double found, expected;
  } parts[] = {{"serial seconds", found.serial, expected.serial},
               {"overlapped seconds", found.overlapped, expected.overlapped},
               {"bytes", found.memory, expected.memory}};
  for (const auto &part : parts)
    if (!isNear(part.found, part.expected))
      return "the solution has " + text(part.found) + " " + part.name +
             ", its choice has " + text(part.expected);
  return "";
}

/// "" or how the status and the bounds contradict the amounts.
std::string claimFault(const Problem &problem, const Solution &solution,
                       const Amounts &amounts) {
  double seconds = amounts.seconds(), memory = amounts.memory;
  bool fits = memory <= problem.memoryLimit;
  if (fits == (solution.status == Status::doesNotFit))
    return "the plan takes " + text(memory) + " bytes, the limit is " +
           text(problem.memoryLimit) + ", but it is said " +
           (fits ? "not to fit" : "to fit");
  if (!(solution.lowerBound <= seconds * (1 + kSumTolerance)))
    return "the bound is " + text(solution.lowerBound) +
           " seconds, but the plan takes " + text(seconds);
  if (!(solution.memoryBound <= memory * (1 + kSumTolerance)))
    return "no plan is to have less than " + text(solution.memoryBound) +
           " bytes, but this one has " + text(memory);
  if (solution.status == Status::optimal &&
      !isNear(seconds, solution.lowerBound))
    return "the plan is to be optimal, but takes " + text(seconds) +
           " seconds, and the bound is " + text(solution.lowerBound);
  return "";
}

/// "" or a plan near the solution that shows that its bounds are none.
std::string neighbourFault(const Problem &problem, const Solution &solution) {
  Choice choice = solution.choice;
  for (size_t v = 0; v < choice.size(); ++v) {
    for (unsigned i = 0; i < problem.variables[v].options.size(); ++i) {
      choice[v] = i;
      Amounts amounts = amountsOf(problem, choice);
      std::string plan = ", but option " + std::to_string(i) + " of " +
                         variableText(problem, v) + " leads to ";
      if (amounts.memory < solution.memoryBound * (1 - kSumTolerance))
        return "no plan is to have less than " + text(solution.memoryBound) +
               " bytes" + plan + text(amounts.memory);
      if (amounts.memory > problem.memoryLimit)
        continue;
      if (solution.status == Status::doesNotFit)
        return "no plan is to fit in " + text(problem.memoryLimit) + " bytes" +
               plan + text(amounts.memory);
      if (amounts.seconds() < solution.lowerBound * (1 - kSumTolerance))
        return "no plan that fits is to take less than " +
               text(solution.lowerBound) + " seconds" + plan +
               text(amounts.seconds());
    }
    choice[v] = solution.choice[v];
  }
  return "";
}

} // namespace

std::string partita::search::verify(const Problem &problem,
                                    const Solution &solution) {
  if (std::string wrong = problem.check(); !wrong.empty())
    return "no problem: " + wrong;
  if (std::string wrong = choiceFault(problem, solution); !wrong.empty())
    return wrong;
  Amounts amounts = amountsOf(problem, solution.choice);
  if (std::string wrong = amountsFault(solution.amounts, amounts);
      !wrong.empty())
    return wrong;
  if (std::string wrong = claimFault(problem, solution, amounts);
      !wrong.empty())
    return wrong;
  return neighbourFault(problem, solution);
}
