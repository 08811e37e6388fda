//===- UpdateFormula.h - The arithmetic of an update ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Records what an optimizer computes for one element, as expression trees.
// Hyperparameters are plain numbers here, so a feature that is switched off
// leaves neither state nor code.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_OPTIMIZERS_UPDATEFORMULA_H
#define PARTITA_DIALECTS_NN_OPTIMIZERS_UPDATEFORMULA_H

#include "dialects/NN/Optimizers/Optimizer.h"

namespace partita::nn {

/// An expression. It is evaluated as written, without reassociation.
struct Term {
  /// An `extremum` is its first operand if the comparison `name` holds between
  /// the two, and otherwise its second. A `column` is this step's entry of
  /// --schedule-table for the group `value`, or else its operand.
  enum Kind { constant, variable, infix, call, extremum, column };

  Term(double value) : value(value) {}
  Term(Kind kind, llvm::StringRef name, std::vector<Term> operands = {})
      : kind(kind), name(name), operands(std::move(operands)) {}

  Kind kind = constant;
  double value = 0;
  /// A variable, an operator, or a function of <cmath>.
  llvm::StringRef name;
  std::vector<Term> operands;

  friend Term operator+(const Term &a, const Term &b) {
    return {infix, "+", {a, b}};
  }
  friend Term operator-(const Term &a, const Term &b) {
    // The complement of a decay near 1 needs double precision.
    if (a.kind == constant && b.kind == constant)
      return a.value - b.value;
    return {infix, "-", {a, b}};
  }
  friend Term operator*(const Term &a, const Term &b) {
    return {infix, "*", {a, b}};
  }
  friend Term operator/(const Term &a, const Term &b) {
    return {infix, "/", {a, b}};
  }
  friend Term sqrt(const Term &a) { return {call, "sqrt", {a}}; }
  friend Term floor(const Term &a) { return {call, "floor", {a}}; }
  friend Term ceil(const Term &a) { return {call, "ceil", {a}}; }
  friend Term pow(const Term &a, const Term &b) {
    return {call, "pow", {a, b}};
  }
  friend Term min(const Term &a, const Term &b) {
    return {extremum, "<", {a, b}};
  }
  friend Term max(const Term &a, const Term &b) {
    return {extremum, ">", {a, b}};
  }
};

/// Names the decay of a moving average of the parameter, which every optimizer
/// can keep, and that average, which is then its last state. The IR leaves the
/// decay out where it is 0.
inline constexpr llvm::StringLiteral kAverage = "ema";

/// This column has the updates that a group's state took in before the run.
inline constexpr llvm::StringLiteral kPriorUpdates = "prior_updates";

/// Returns the name of a group's column in --schedule-table: "momentum.2".
inline std::string columnName(llvm::StringRef name, double schedule) {
  return name.str() + "." + std::to_string(int64_t(schedule));
}

class UpdateFormula {
public:
  UpdateFormula(const Optimizer &optimizer, const Hyperparameters &given,
                bool hasRoundedState = false);

  /// True if the states are stored in fewer bits than f32. Each is rounded by
  /// itself, so an inequality between two of them may no longer hold.
  const bool hasRoundedState;
  /// True if `g` is a direction, which has the gradient factor in it already.
  const bool hasDirection;

  /// The parameter, its gradient and the learning rate.
  const Term w{Term::variable, "w"}, g{Term::variable, "g"},
      lr{Term::variable, "lr"};
  /// The number of this update, from 1. Only `perStep` may use it.
  const Term t{Term::variable, "t"};

  /// The value of a hyperparameter.
  double operator[](llvm::StringRef name) const {
    return values.at(name.str());
  }
  /// The same for one that a schedule may change from step to step.
  Term scheduled(llvm::StringRef name);
  /// Declares a state tensor, and returns its old element. The
  /// variable is called PARAMETER.`name`, and `symbol` in the kernel.
  Term state(llvm::StringRef name, llvm::StringRef symbol, double initial = 0);
  /// A function of `lr` and `t`: computed once per step, in double precision.
  Term perStep(llvm::StringRef symbol, const Term &value);
  /// Names a value, which is then computed once per element.
  Term let(llvm::StringRef symbol, const Term &value);
  /// Sets the new value of `w` or of a state, and returns it.
  Term store(const Term &tensor, const Term &value);

  struct Definition {
    llvm::StringRef symbol;
    Term value;
  };
  /// What was recorded, in order. `results` has the parameter, then the states.
  std::vector<Definition> scalars, locals, results;
  llvm::SmallVector<llvm::StringRef> stateNames;
  llvm::SmallVector<double> initialStates;
  /// The update follows these columns of --schedule-table.
  std::vector<std::string> columns;

private:
  Term column(llvm::StringRef name, const Term &otherwise);
  /// Replaces the columns that `term` reads by scalars of the step.
  void hoistColumns(Term &term);

  Hyperparameters values;
};

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_OPTIMIZERS_UPDATEFORMULA_H
