//===- Problem.cpp - Choices that add up and fit in memory ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Sums of amounts, and what makes a problem one.
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Solver/Problem.h"
#include <cmath>
#include <cstdio>

using namespace partita::search;

namespace {

std::string numberText(double number) {
  char text[32];
  std::snprintf(text, sizeof(text), "%g", number);
  return text;
}

std::string variableText(const Problem &problem, size_t index) {
  return "variable " + std::to_string(index) + " (\"" +
         problem.variables[index].name + "\")";
}

/// "" or what is wrong with the amounts, for a message that says where.
std::string fault(const Amounts &amounts) {
  const struct {
    const char *name;
    double number;
  } parts[] = {{"serial", amounts.serial},
               {"overlapped", amounts.overlapped},
               {"memory", amounts.memory}};
  for (const auto &part : parts)
    // Written so that what is no number fails too.
    if (!(part.number >= 0 && part.number <= kLargestAmount))
      return std::string(part.name) + " " + numberText(part.number) +
             ", expected a number from 0 to " + numberText(kLargestAmount);
  return "";
}

std::string edgeFault(const Problem &problem, const Edge &edge) {
  size_t count = problem.variables.size();
  for (unsigned end : {edge.first, edge.second})
    if (end >= count)
      return "joins variable " + std::to_string(end) + ", but there are " +
             std::to_string(count) + " variables";
  if (edge.first == edge.second)
    return "joins " + variableText(problem, edge.first) +
           " to itself; add its amounts to the variable's options";
  size_t rows = problem.variables[edge.first].options.size();
  size_t columns = problem.variables[edge.second].options.size();
  if (edge.amounts.size() != rows * columns)
    return "has " + std::to_string(edge.amounts.size()) +
           " amounts, expected " + std::to_string(rows) + " x " +
           std::to_string(columns) + ", one for each pair of options of " +
           variableText(problem, edge.first) + " and " +
           variableText(problem, edge.second);
  for (size_t i = 0; i < edge.amounts.size(); ++i)
    if (std::string wrong = fault(edge.amounts[i]); !wrong.empty())
      return "costs, for options " + std::to_string(i / columns) + " and " +
             std::to_string(i % columns) + ", " + wrong;
  return "";
}

} // namespace

std::string Problem::check() const {
  if (std::isnan(memoryLimit) || memoryLimit < 0)
    return "the memory limit is " + numberText(memoryLimit) +
           ", expected bytes, or infinity where there is no limit";
  if (std::string wrong = fault(base); !wrong.empty())
    return "what every plan costs has " + wrong;
  for (size_t v = 0; v < variables.size(); ++v) {
    if (variables[v].options.empty())
      return variableText(*this, v) + " has no options, expected at least one";
    for (size_t i = 0; i < variables[v].options.size(); ++i)
      if (std::string wrong = fault(variables[v].options[i]); !wrong.empty())
        return "option " + std::to_string(i) + " of " + variableText(*this, v) +
               " has " + wrong;
  }
  for (size_t e = 0; e < edges.size(); ++e)
    if (std::string wrong = edgeFault(*this, edges[e]); !wrong.empty())
      return "edge " + std::to_string(e) + " " + wrong;
  return "";
}

Amounts partita::search::amountsOf(const Problem &problem,
                                   const Choice &choice) {
  Amounts sum = problem.base;
  for (size_t v = 0; v < choice.size(); ++v)
    sum += problem.variables[v].options[choice[v]];
  for (const Edge &edge : problem.edges) {
    size_t columns = problem.variables[edge.second].options.size();
    sum += edge.amounts[choice[edge.first] * columns + choice[edge.second]];
  }
  return sum;
}
