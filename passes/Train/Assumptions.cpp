//===- Assumptions.cpp - Checks of what a graph relies on -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A condition is reduced within each sample only. So its check needs no
// communication under a batch split, and runs in every micro-batch.
//
//===----------------------------------------------------------------------===//

#include "passes/Train/Assumptions.h"
#include "dialects/NN/IR/Factors.h"
#include "dialects/NN/IR/NNOps.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "mlir/IR/ImplicitLocOpBuilder.h"
#include "mlir/IR/Matchers.h"
#include "runtime/text/Violation.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

/// Returns the numbers of the arguments on which `op` depends.
static llvm::BitVector argumentsBehind(Operation *op) {
  llvm::BitVector found(op->getBlock()->getNumArguments());
  SetVector<Value> values(op->operand_begin(), op->operand_end());
  for (size_t i = 0; i < values.size(); ++i) {
    if (Operation *producer = values[i].getDefiningOp())
      values.insert(producer->operand_begin(), producer->operand_end());
    else
      found.set(cast<BlockArgument>(values[i]).getArgNumber());
  }
  return found;
}

/// Data for predictions has no labels, so nothing can be assumed of them.
static void dropAssumptionsOfLabels(func::FuncOp predict, func::FuncOp step) {
  llvm::BitVector labels = argumentsBehind(step.front().getTerminator());
  labels.reset(argumentsBehind(predict.front().getTerminator()));
  for (AssumeOp each : llvm::make_early_inc_range(predict.getOps<AssumeOp>()))
    if (predict.getNumResults() == 0 || argumentsBehind(each).anyCommon(labels))
      each.erase();
}

static void buildCheck(AssumeOp assume, std::optional<Factor> batch,
                       int64_t index) {
  ImplicitLocOpBuilder b(assume.getLoc(), assume);
  auto number = [&](Type type, double value) {
    return scalarConstant(b, b.getLoc(), type, value);
  };
  auto sumAllBut = [&](Value x, int64_t kept) -> Value {
    SmallVector<int64_t> axes =
        llvm::to_vector(llvm::seq(tensorType(x).getRank()));
    llvm::erase(axes, kept);
    return axes.empty() ? x : b.create<ReduceOp>(ReduceKind::sum, x, axes);
  };
  Type f32 = b.getF32Type(), i64 = b.getI64Type();
  Value faults =
      b.create<SelectOp>(assume.getCondition(), number(f32, 0), number(f32, 1));
  faults = sumAllBut(faults, batch ? batch->dim : -1);
  if (batch && batch->outer * batch->inner > 1)
    faults = sumAllBut(
        b.create<ReshapeOp>(
            tensorType(faults).clone({batch->outer, batch->size, batch->inner}),
            faults),
        1);
  Value place =
      batch
          ? b.create<CastOp>(tensorType(faults).clone(i64),
                             b.create<IotaOp>(tensorType(faults), batch->size))
          : number(i64, Violation::kWholeBatch);
  Value isBroken = b.create<CompareOp>(Predicate::gt, faults, number(f32, 0));
  Value samples =
      b.create<SelectOp>(isBroken, place, number(i64, Violation::kNobody));
  b.create<NoteViolationOp>(samples, index);
}

LogicalResult partita::lowerAssumptions(ModuleOp module) {
  auto step = module.lookupSymbol<func::FuncOp>("step");
  if (step.getOps<AssumeOp>().empty())
    return success();
  if (auto predict = module.lookupSymbol<func::FuncOp>("predict"))
    dropAssumptionsOfLabels(predict, step);

  SetVector<Attribute> messages;
  for (auto function : module.getOps<func::FuncOp>()) {
    BatchFactors batches(function);
    for (AssumeOp each :
         llvm::make_early_inc_range(function.getOps<AssumeOp>())) {
      // An assumption of the other mode has become a constant.
      if (!matchPattern(each.getCondition(), m_One())) {
        messages.insert(each.getMessageAttr());
        if (messages.size() > Violation::kMostAssumptions)
          return emitError(each.getLoc())
                 << "the model has more than " << Violation::kMostAssumptions
                 << " different assumptions; choose with torch.where instead "
                    "of branching";
        buildCheck(each, batches.of(each.getCondition()),
                   llvm::find(messages, each.getMessageAttr()) -
                       messages.begin());
      }
      each.erase();
    }
    eraseDeadOperations(function);
  }
  module->setAttr(kAssumptionsAttr,
                  ArrayAttr::get(module.getContext(), messages.getArrayRef()));
  return success();
}
