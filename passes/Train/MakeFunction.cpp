//===- MakeFunction.cpp - A model without loss and optimizer --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The two passes that take the place of partita-append-loss and
// partita-build-gradients if the model is compiled to a function.
// NN/IR/Function.h shows what they make.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Factors.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/Signature.h"
#include "passes/Train/Assumptions.h"
#include "passes/Train/IdleWeights.h"
#include "passes/Train/Modes.h"
#include "passes/Train/Passes.h"
#include "passes/Train/ReverseSweep.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_MAKEFUNCTION
#define GEN_PASS_DEF_BUILDBACKWARD
#include "passes/Train/Passes.h.inc"
} // namespace partita

namespace {

struct MakeFunctionPass : partita::impl::MakeFunctionBase<MakeFunctionPass> {
  using MakeFunctionBase::MakeFunctionBase;

  void runOnOperation() override {
    if (failed(make(getOperation())))
      signalPassFailure();
  }

  LogicalResult make(ModuleOp module) {
    auto step = module.lookupSymbol<func::FuncOp>("forward");
    if (!step)
      return module.emitError("has no function @forward; import a model first");
    if (failed(verifyFunctions(module)))
      return failure();
    const FunctionForm form{weights, data, evaluates};
    form.recordOn(module);
    step.setName("step");
    specializeForMode(step, /*training=*/!evaluates, /*hasGradients=*/true);
    return lowerAssumptions(module);
  }
};

struct BuildBackwardPass : partita::impl::BuildBackwardBase<BuildBackwardPass> {
  using BuildBackwardBase::BuildBackwardBase;

  void runOnOperation() override {
    step = getOperation().lookupSymbol<func::FuncOp>("step");
    if (!step || !compilesToFunction(step)) {
      getOperation().emitError("is no function; run partita-make-function");
      signalPassFailure();
    } else if (failed(verifyFunctions(getOperation())) || failed(build())) {
      signalPassFailure();
    }
  }

private:
  LogicalResult build() {
    if (!weights)
      for (auto variable : getOperation().getOps<VariableOp>())
        if (variable.getRole() == Role::parameter)
          variable.setRole(variable->hasAttr(kWrittenAttr) ? Role::state
                                                           : Role::frozen);
    SetVector<Value> sources;
    if (failed(findInputs(sources)) ||
        (mayLackGradients && failed(refuseLostGradients(step))))
      return failure();
    ReverseSweep sweep(step, sources.getArrayRef());
    if ((weights || !sources.empty()) &&
        (failed(addOutputGradients(sweep)) || failed(sweep.run())))
      return failure();
    for (const Value input : sources) {
      Value gradient = sweep.gradientOf(input);
      if (!gradient)
        gradient = sweep.getBuilder().create<ConstantOp>(
            input.getLoc(), cast<DenseElementsAttr>(
                                Builder(step).getZeroAttr(input.getType())));
      addGradientResult(step, gradient,
                        nameOfInput(cast<BlockArgument>(input)));
    }
    PassBuilder builder(step.front().getTerminator(), nn::Pass::update);
    const SymbolTable symbols(getOperation());
    for (auto [name, gradient] : sweep.getParameterGradients())
      buildUpdate(builder, symbols.lookup(name)->getLoc(), kExportOptimizer,
                  builder.getDictionaryAttr({}), FlatSymbolRefAttr::get(name),
                  /*states=*/{}, gradient, /*unscale=*/{});
    return sweep.finish(Role::frozen);
  }

  InFlightDiagnostic refuse(StringRef flag) {
    return emitError(UnknownLoc::get(&getContext())) << flag << ": ";
  }

  LogicalResult findInputs(SetVector<Value> &found) {
    for (const std::string &name : inputs) {
      const std::optional<unsigned> number = findArgument(step, name);
      if (!number)
        return refuse("--gradients")
               << "the model has no input '" << name
               << "'; expected weights, none, or some of '"
               << llvm::join(llvm::map_range(step.getArguments(), nameOfInput),
                             "', '")
               << "'";
      const Value input = step.getArgument(*number);
      if (!isa<FloatType>(tensorType(input).getElementType()))
        return refuse("--gradients")
               << "the input '" << name << "' has the type " << input.getType()
               << ", but only floating-point tensors have gradients";
      // A gradient is known by the name of its subject alone.
      if (getOperation().lookupSymbol<VariableOp>(name))
        return refuse("--gradients")
               << "'" << name << "' names an input and a weight; rename one";
      found.insert(input);
    }
    return success();
  }

  /// Adds an argument for the gradient of each output that depends on a source,
  /// or of `output` alone.
  LogicalResult addOutputGradients(ReverseSweep &sweep) {
    if (!output.empty() && !findResult(step, output))
      return refuse("--output") << "the model has no output '" << output << "'";
    const BatchFactors batches(step);
    const unsigned numInputs = step.getNumArguments();
    Builder builder(step);
    for (auto [number, value] : llvm::enumerate(resultsOf(step))) {
      const StringRef subject = resultName(step, number);
      if (!sweep.isDependent(value) || (!output.empty() && subject != output))
        continue;
      std::string name = (subject + ".grad").str();
      while (findArgument(step, name))
        name += "_";
      NamedAttrList attributes;
      attributes.set(kNameAttr, builder.getStringAttr(name));
      attributes.set(kGradientOfAttr, builder.getStringAttr(subject));
      if (const std::optional<Factor> batch = batches.of(value);
          batch && batch->outer == 1 && batch->inner == 1)
        attributes.set(kBatchDimAttr, builder.getI64IntegerAttr(batch->dim));
      step.insertArgument(step.getNumArguments(), value.getType(),
                          attributes.getDictionary(&getContext()),
                          NameLoc::get(builder.getStringAttr(name)));
      sweep.accumulate(value, step.getArguments().back());
    }
    if (step.getNumArguments() > numInputs)
      return success();
    return refuse("--gradients")
           << "no gradient of "
           << (output.empty() ? "an output" : "'" + output + "'") << " reaches "
           << (inputs.empty() ? "a weight that is trained"
               : weights      ? "a trained weight or these inputs"
                              : "these inputs")
           << "; --gradients none compiles the forward pass alone";
  }

  func::FuncOp step;
};

} // namespace
