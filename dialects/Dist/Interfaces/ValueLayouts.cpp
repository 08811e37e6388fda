//===- ValueLayouts.cpp - The layout of every value -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Layouts from arguments and variables to results.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/ValueLayouts.h"
#include "dialects/Dist/Interfaces/EqualOps.h"
#include "dialects/Dist/Interfaces/PartialSums.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/SPMD/IR/SPMDDialect.h"

using namespace mlir;
using namespace partita;
using namespace partita::dist;

LayoutAttr partita::dist::layoutOf(nn::VariableOp variable) {
  if (auto layout = variable->getAttrOfType<LayoutAttr>(kLayoutAttr))
    return layout;
  return LayoutAttr::getReplicated(variable.getContext(),
                                   variable.getTensorType().getRank());
}

namespace {

LayoutAttr withPartial(LayoutAttr layout, LayoutAttr partial) {
  return LayoutAttr::get(layout.getContext(), layout.getDims(),
                         layout.getBlocks(), layout.getRanges(),
                         partial.getPartialKind(), partial.getPartial(),
                         layout.getVarying());
}

LayoutAttr withVarying(LayoutAttr layout, LayoutAttr varying) {
  return LayoutAttr::get(layout.getContext(), layout.getDims(),
                         layout.getBlocks(), layout.getRanges(),
                         layout.getPartialKind(), layout.getPartial(),
                         varying.getVarying());
}

} // namespace

FailureOr<ValueLayouts> ValueLayouts::compute(func::FuncOp function,
                                              GridAttr grid) {
  ValueLayouts result;
  for (auto variable :
       function->getParentOfType<ModuleOp>().getOps<nn::VariableOp>())
    result.variables[variable.getSymName()] = variable;
  for (auto [i, argument] : llvm::enumerate(function.getArguments())) {
    auto layout = function.getArgAttrOfType<LayoutAttr>(i, kLayoutAttr);
    RankedTensorType type = nn::tensorType(argument);
    if (!layout)
      layout = LayoutAttr::getReplicated(function.getContext(), type.getRank());
    if (static_cast<int64_t>(layout.getDims().size()) != type.getRank())
      return function.emitError()
             << "argument " << i << " of type " << argument.getType()
             << " has layout " << layout
             << "; expected a list of axes per dimension";
    result.layouts[argument] = layout;
    result.note(type, layout);
  }
  auto count = unsigned(function.front().getOperations().size());
  result.operations.reserve(count);
  result.layouts.reserve(count);
  EqualOps equalOps;
  for (Operation &op : function.front()) {
    Operation *first = &op;
    if (isa<nn::PartitionableOp>(op))
      first = equalOps.firstLike(
          &op, EqualOps::factsOf(llvm::map_range(
                   op.getOperands(), [&](Value x) { return result.of(x); })));
    if (first == &op) {
      if (failed(result.visit(&op, grid)))
        return failure();
      continue;
    }
    OpLayouts &needed = result.operations[&op];
    needed = result.of(first);
    for (auto [value, layout] : llvm::zip(op.getResults(), needed.results))
      result.layouts[value] = layout;
  }
  return result;
}

void ValueLayouts::note(RankedTensorType type, LayoutAttr layout) {
  occurring.push_back({type, layout});
}

/// Whether one of `axes` cuts a dimension of `layout`, which then cannot be
/// partial over it.
static bool cutsAny(LayoutAttr layout, ArrayRef<StringAttr> axes) {
  return llvm::any_of(layout.getDims(), [&](ArrayAttr dim) {
    return llvm::any_of(axes, [&](StringAttr axis) {
      return llvm::is_contained(dim.getValue(), axis);
    });
  });
}

LogicalResult ValueLayouts::visit(Operation *op, GridAttr grid) {
  SmallVector<LayoutAttr> have;
  for (Value operand : op->getOperands())
    have.push_back(layouts.lookup(operand));
  OpLayouts &needed = operations[op];
  auto partitionable = dyn_cast<nn::PartitionableOp>(op);
  if (auto reshard = op->getAttrOfType<spmd::ReshardAttr>("reshard")) {
    needed.operands.assign(op->getNumOperands(), reshard.getFrom());
    needed.results.assign(op->getNumResults(), reshard.getTo());
    needed.computed = needed.results;
  } else if (auto store = dyn_cast<spmd::StoreDirectionOp>(op)) {
    needed.operands = {store.getLayout()};
  } else if (auto exit = dyn_cast<func::ReturnOp>(op)) {
    // A result lies as it is computed, unless a function's caller says how.
    for (auto [i, layout] : llvm::enumerate(have)) {
      auto given =
          exit.getParentOp().getResultAttrOfType<LayoutAttr>(i, kLayoutAttr);
      if (given && (!layout.getVarying().empty() ||
                    given.getDims().size() != layout.getDims().size()))
        return op->emitError() << "cannot reshard result " << i << " from "
                               << layout << " to " << given;
      needed.operands.push_back(given ? given : withoutPartial(layout));
    }
  } else if (!partitionable) {
    StringRef variable;
    if (nn::isUpdate(op))
      variable = nn::updatedVariable(op);
    else if (auto assign = dyn_cast<nn::AssignOp>(op))
      variable = assign.getVariable();
    else if (auto read = dyn_cast<nn::ReadOp>(op))
      variable = read.getVariable();
    for (LayoutAttr layout : have)
      if (!variable.empty() && !layout.getVarying().empty())
        return op->emitError() << "needs a value that is the same on all "
                                  "ranks, found layout "
                               << layout;
    auto stored = [&](Value value) {
      if (isa<spmd::LoadShardOp>(op))
        return op->getAttrOfType<LayoutAttr>("layout");
      nn::VariableOp found = variables.lookup(variable);
      return found ? layoutOf(found)
                   : LayoutAttr::getReplicated(op->getContext(),
                                               nn::shapeOf(value).size());
    };
    for (auto [operand, layout] : llvm::zip(op->getOperands(), have))
      needed.operands.push_back(variable.empty() ? withoutPartial(layout)
                                                 : stored(operand));
    for (Value result : op->getResults())
      needed.results.push_back(stored(result));
    needed.computed = needed.results;
  } else {
    nn::IterationSpace space = partitionable.getIterationSpace();
    needed = deriveLayouts(op, space, grid,
                           op->getAttrOfType<SplitAttr>(kSplitAttr), have);
    // What differs from rank to rank stays where it is.
    for (auto [want, layout] : llvm::zip(needed.operands, have))
      want = withVarying(want, layout);
    bool staysPartial =
        isLinear(op) && needed.results[0].getPartial().empty() &&
        llvm::all_of(llvm::zip(op->getOperands(), have, needed.operands),
                     [&](auto each) {
                       auto [operand, layout, want] = each;
                       return layout.getPartialKind() == Combine::sum &&
                              layout.getPartial() == have[0].getPartial() &&
                              !cutsAny(want, layout.getPartial()) &&
                              sameLayout(grid, layout,
                                         withPartial(want, layout),
                                         nn::tensorType(operand));
                     });
    if (staysPartial) {
      for (LayoutAttr &want : needed.operands)
        want = withPartial(want, have[0]);
      for (LayoutAttr &result : needed.results)
        result = withPartial(result, have[0]);
      needed.computed = needed.results;
    }
  }
  for (auto [operand, layout] : llvm::zip(op->getOperands(), needed.operands))
    note(nn::tensorType(operand), layout);
  for (auto [result, layout, computed] :
       llvm::zip(op->getResults(), needed.results, needed.computed)) {
    layouts[result] = layout;
    note(nn::tensorType(result), layout);
    if (computed != layout)
      note(nn::tensorType(result), computed);
  }
  return success();
}
