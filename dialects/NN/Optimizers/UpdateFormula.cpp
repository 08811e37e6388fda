//===- UpdateFormula.cpp - The arithmetic of an update --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Optimizers/UpdateFormula.h"

using llvm::StringRef;

namespace partita::nn {

static void scaleVariable(Term &term, StringRef name, double scale) {
  for (Term &operand : term.operands)
    scaleVariable(operand, name, scale);
  if (term.kind == Term::variable && term.name == name)
    term = scale * term;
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
    : hasRoundedState(hasRoundedState), results{{w.name, w}},
      values(optimizer.withDefaults(given)) {
  optimizer.define(*this);
  if (double decay = (*this)[kAverage]; decay != 0)
    addAverage(*this, decay);
  if (double scale = (*this)[kLrScale.name]; scale != 1)
    for (Definition &each : llvm::concat<Definition>(scalars, locals, results))
      scaleVariable(each.value, lr.name, scale);
}

Term UpdateFormula::state(StringRef name, StringRef symbol) {
  stateNames.push_back(name);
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
