//===- UpdateFormula.cpp - The arithmetic of an update --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Optimizers/UpdateFormula.h"

using llvm::StringRef;

namespace partita::nn {

static void substitute(Term &term, const Term &variable, const Term &value) {
  for (Term &operand : term.operands)
    substitute(operand, variable, value);
  if (term.kind == Term::variable && term.name == variable.name)
    term = value;
}

/// As in PyTorch's AveragedModel, the first update copies the parameter.
static void addAverage(UpdateFormula &f, double decay) {
  Term average = f.state(kAverage, "e");
  Term updated = f.store(f.w, f.let("updated", f.results.front().value));
  Term weight = f.perStep("averageWeight", 1 - decay * ceil(1 - 1 / f.t));
  f.store(average, average + weight * (updated - average));
}

UpdateFormula::UpdateFormula(const Optimizer &optimizer,
                             const Hyperparameters &given, bool hasRoundedState)
    : hasRoundedState(hasRoundedState), hasDirection(optimizer.hasDirection()),
      results{{w.name, w}}, values(optimizer.withDefaults(given)) {
  optimizer.define(*this);
  auto replace = [&](const Term &variable, const Term &value) {
    for (Definition &each : llvm::concat<Definition>(scalars, locals, results))
      substitute(each.value, variable, value);
  };
  if (double scale = (*this)[kLrScale.name]; scale != 1)
    replace(lr, scale * lr);
  if ((*this)[kSchedule.name] != 0) {
    replace(lr, column(lr.name, lr));
    replace(t, t + column(kPriorUpdates, 0));
    for (Definition &each : llvm::concat<Definition>(locals, results))
      hoistColumns(each.value);
  }
  // The average begins with the run, whatever updates came before it.
  if (double decay = (*this)[kAverage]; decay != 0)
    addAverage(*this, decay);
}

Term UpdateFormula::column(StringRef name, const Term &otherwise) {
  Term entry(Term::column, name, {otherwise});
  entry.value = (*this)[kSchedule.name];
  columns.push_back(columnName(name, entry.value));
  return entry;
}

Term UpdateFormula::scheduled(StringRef name) {
  Term given = (*this)[name];
  return (*this)[kSchedule.name] == 0 ? given : column(name, given);
}

void UpdateFormula::hoistColumns(Term &term) {
  if (term.kind != Term::column) {
    for (Term &operand : term.operands)
      hoistColumns(operand);
    return;
  }
  StringRef symbol = term.name == lr.name ? "groupLr" : term.name;
  if (llvm::none_of(scalars, [&](const Definition &each) {
        return each.symbol == symbol;
      }))
    perStep(symbol, term);
  term = {Term::variable, symbol};
}

Term UpdateFormula::state(StringRef name, StringRef symbol, double initial) {
  stateNames.push_back(name);
  initialStates.push_back(initial);
  results.push_back({symbol, {Term::variable, symbol}});
  return results.back().value;
}

Term UpdateFormula::perStep(StringRef symbol, const Term &value) {
  scalars.push_back({symbol, value});
  return {Term::variable, symbol};
}

Term UpdateFormula::let(StringRef symbol, const Term &value) {
  locals.push_back({symbol, value});
  return {Term::variable, symbol};
}

Term UpdateFormula::store(const Term &tensor, const Term &value) {
  for (Definition &result : results)
    if (result.symbol == tensor.name)
      return result.value = value;
  llvm_unreachable("only the parameter and states can be stored");
}

} // namespace partita::nn
