//===- Accumulation.cpp - What micro-batches do to a step -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Apply/Accumulation.h"
#include "dialects/Dist/IR/DistDialect.h"
#include "dialects/NN/IR/StepScalars.h"
#include "mlir/Pass/PassManager.h"
#include "passes/Partition/Passes.h"
#include "passes/Partition/SampleFlow.h"
#include "runtime/io/TrainingNotes.h"
#include "runtime/text/EvalSums.h"
#include <thread>

using namespace mlir;

namespace partita::plan {

static std::string describeEvalResult(func::FuncOp eval, unsigned index) {
  auto attribute = eval.getResultAttrOfType<StringAttr>(index, nn::kNameAttr);
  StringRef name = attribute ? attribute.getValue() : "";
  return name.consume_front(sums::kMetric) || name.consume_front(sums::kDivisor)
             ? "the metric '" + name.str() + "'"
             : "the loss of evaluations";
}

/// Returns a description of each number that steps log or evaluations return.
static SmallVector<std::string> listReportedNumbers(ModuleOp module) {
  SmallVector<std::string> numbers;
  for (auto variable : module.getOps<nn::VariableOp>())
    if (StringRef name = variable.getSymName();
        name.consume_front(kStepScalarPrefix))
      numbers.push_back("the logged output '" + name.str() + "'");
  if (auto eval = module.lookupSymbol<func::FuncOp>("eval"))
    for (unsigned i = 0; i < eval.getNumResults(); ++i)
      numbers.push_back(describeEvalResult(eval, i));
  return numbers;
}

/// True if `op` is affine in those of its operands that depend on samples.
static bool isAffineInSums(Operation *op, const SampleFlow &flow) {
  auto isFixed = [&](Value x) { return flow.of(x) == Dependence::none; };
  if (auto reduce = dyn_cast<nn::ReduceOp>(op))
    return reduce.getKind() == nn::ReduceKind::sum;
  if (auto cast = dyn_cast<nn::CastOp>(op))
    return isa<FloatType>(nn::tensorType(cast).getElementType());
  if (isa<nn::MulOp>(op))
    return llvm::any_of(op->getOperands(), isFixed);
  if (isa<nn::DivOp>(op))
    return isFixed(op->getOperand(1));
  return isa<nn::AddOp, nn::SubOp, nn::NegOp, nn::ReshapeOp, nn::TransposeOp,
             nn::SliceOp, nn::ConcatOp, nn::BroadcastOp, nn::StopGradientOp>(
      op);
}

/// Evaluation computes a function of sums over the samples for each
/// micro-batch, and averages the values. That is right for mean(x) + 1, but not
/// for exp(mean(x)). Returns the first result of the second kind, or "".
static std::string findAveragedResult(func::FuncOp eval, int64_t batch) {
  const SampleFlow flow = *SampleFlow::compute(eval, batch, nullptr);
  DenseSet<Value> nonlinear;
  auto isNonlinear = [&](Value x) { return nonlinear.contains(x); };
  for (Operation &op : eval.front().without_terminator())
    if (flow.of(&op) == Dependence::total &&
        (!isAffineInSums(&op, flow) ||
         llvm::any_of(op.getOperands(), isNonlinear)))
      nonlinear.insert(op.result_begin(), op.result_end());
  for (OpOperand &result : eval.front().getTerminator()->getOpOperands())
    if (isNonlinear(result.get()))
      return describeEvalResult(eval, result.getOperandNumber());
  return "";
}

static std::string findChangedResult(ModuleOp trained, ModuleOp prepared) {
  auto step = prepared.lookupSymbol<func::FuncOp>("step");
  const int64_t batch = step ? nn::batchOf(step).value_or(0) : 0;
  if (batch <= 1)
    return "";
  const SampleFlow flow = *SampleFlow::compute(step, batch, nullptr);
  for (Operation &op : step.front())
    if (flow.of(&op) == Dependence::statistic)
      return op.hasAttr(nn::kStatisticAttr) ? "the balancing loss"
                                            : "the statistics of batch norm";
  const SmallVector<std::string> kept = listReportedNumbers(prepared);
  for (const std::string &number : listReportedNumbers(trained))
    if (!llvm::is_contained(kept, number))
      return number;
  auto eval = prepared.lookupSymbol<func::FuncOp>("eval");
  return eval ? findAveragedResult(eval, batch) : "";
}

static int64_t countDividedUpdates(ModuleOp module) {
  auto step = module.lookupSymbol<func::FuncOp>("step");
  if (!step)
    return 0;
  return llvm::count_if(step.front(), [](Operation &op) {
    return nn::isUpdate(&op) && op.getOperand(0).getDefiningOp<nn::DivOp>();
  });
}

AccumulationTrial tryAccumulation(ModuleOp trained) {
  MLIRContext *context = trained.getContext();
  OwningOpRef<ModuleOp> prepared = trained.clone();
  prepared.get()->setAttr(dist::kMicroBatchAttr,
                          DenseI64ArrayAttr::get(context, 1));
  // Other threads of a search have diagnostics of their own.
  const std::thread::id thread = std::this_thread::get_id();
  std::string error = "a pass failed without a message";
  ScopedDiagnosticHandler handler(context, [&](Diagnostic &diagnostic) {
    if (std::this_thread::get_id() != thread)
      return failure();
    if (diagnostic.getSeverity() == DiagnosticSeverity::Error)
      error = diagnostic.str();
    return success();
  });
  PassManager manager(context);
  manager.enableVerifier(false);
  manager.addPass(createPrepareAccumulation());
  AccumulationTrial trial;
  if (failed(manager.run(*prepared))) {
    trial.error = error;
    return trial;
  }
  trial.change = findChangedResult(trained, *prepared);
  trial.defersDivisor =
      countDividedUpdates(*prepared) > countDividedUpdates(trained);
  return trial;
}

} // namespace partita::plan
