//===- Problem.h - Choices that add up and fit in memory --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The search for a plan as a problem of its own, without IR: variables with a
// few options each, amounts that options and pairs of options cost, and a limit
// on memory. Layers are variables, splits are options, changes of layout are
// pairs. A step computes on one stream and communicates on another, so that its
// time is at least the larger of two sums:
//
//     seconds = max(serial, overlapped)     memory <= limit
//
// `serial` is what the compute stream does or waits for (computation, halos,
// gathered activations), `overlapped` what may be hidden behind it (gradients).
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SOLVER_PROBLEM_H
#define PARTITA_PASSES_PLAN_SOLVER_PROBLEM_H

#include <cstdint>
#include <limits>
#include <string>
#include <vector>

namespace partita::search {

/// More than any step takes or any machine holds, of seconds and of bytes. Such
/// an amount forbids an option or a pair where others are smaller.
constexpr double kLargestAmount = 1e60;

/// What a choice adds to a plan, each from 0 to kLargestAmount.
struct Amounts {
  /// Seconds of the compute stream, and of the comm stream.
  double serial = 0, overlapped = 0;
  /// Bytes on the rank that holds most.
  double memory = 0;

  Amounts &operator+=(const Amounts &other) {
    serial += other.serial;
    overlapped += other.overlapped;
    memory += other.memory;
    return *this;
  }
  /// The step's seconds.
  double seconds() const { return serial > overlapped ? serial : overlapped; }
};
inline Amounts operator+(Amounts a, const Amounts &b) { return a += b; }
inline Amounts operator*(const Amounts &a, double factor) {
  return {a.serial * factor, a.overlapped * factor, a.memory * factor};
}

/// One decision. Decisions that repeated blocks share are one variable; its
/// amounts are those of all of them together.
struct Variable {
  std::string name;
  /// At least one.
  std::vector<Amounts> options;
};

/// What two decisions cost together.
struct Edge {
  unsigned first = 0, second = 0;
  /// By the option of `first`, then of `second`.
  std::vector<Amounts> amounts;
};

struct Problem {
  std::vector<Variable> variables;
  /// Several edges between the same variables add up; none is from a variable
  /// to itself.
  std::vector<Edge> edges;
  /// What every plan costs.
  Amounts base;
  /// Bytes.
  double memoryLimit = std::numeric_limits<double>::infinity();

  /// "" or what is wrong, for people: variables without options, edges to
  /// variables that are not there or to themselves, tables of the wrong size,
  /// amounts that are negative, too large or no numbers, a limit that is none.
  std::string check() const;
};

/// An option of every variable.
using Choice = std::vector<unsigned>;

/// What a choice costs, from the problem alone: the base, then the variables,
/// then the edges are added. The choice has an option of every variable.
Amounts amountsOf(const Problem &problem, const Choice &choice);

} // namespace partita::search

#endif // PARTITA_PASSES_PLAN_SOLVER_PROBLEM_H
