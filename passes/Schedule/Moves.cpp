//===- Moves.cpp - Moves between layouts, for scheduling ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Checks shards against their layouts.
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Moves.h"
#include "dialects/Dist/IR/Redistribution.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/Dist/Interfaces/ValueLayouts.h"
#include "dialects/NN/IR/NNOps.h"
#include "mlir/IR/Builders.h"
#include "llvm/ADT/TypeSwitch.h"

using namespace mlir;
using namespace partita;

namespace {

dist::MoveKind moveKindOf(Operation *op) {
  return llvm::TypeSwitch<Operation *, dist::MoveKind>(op)
      .Case<spmd::AllGatherOp>([](auto) { return dist::MoveKind::allGather; })
      .Case<spmd::ReduceScatterOp>(
          [](auto) { return dist::MoveKind::reduceScatter; })
      .Case<spmd::AllToAllOp>([](auto) { return dist::MoveKind::allToAll; })
      .Case<spmd::HaloExchangeOp>(
          [](auto) { return dist::MoveKind::haloExchange; })
      .Case<spmd::ExchangeOp>([](auto) { return dist::MoveKind::exchange; })
      .Default([](auto) { return dist::MoveKind::slice; });
}

RankedTensorType partOf(dist::GridAttr grid, dist::LayoutAttr layout,
                        RankedTensorType type, int64_t rank) {
  return grid ? dist::localType(grid, layout, type, rank) : type;
}

/// The checks of one class.
class PartCheck {
public:
  PartCheck(spmd::ClassOp classOp, StagingTables &tables)
      : tables(tables), classOp(classOp), symbols(classOp->getParentOp()),
        grid(dist::gridOf(classOp)) {}

  LogicalResult checkRanks() {
    for (int64_t rank : classOp.getRanks())
      if (grid && rank >= grid.getNumRanks())
        return classOp.emitError()
               << "rank " << rank << " is not one of the " << grid.getNumRanks()
               << " of the grid " << grid;
    return success();
  }

  LogicalResult check(Operation *op) {
    if (auto move = dyn_cast<spmd::ReshardOp>(op))
      return checkMove(move);
    if (auto read = dyn_cast<nn::ReadOp>(op))
      return checkVariable(op, read.getVariable(), read.getValue());
    if (auto assign = dyn_cast<nn::AssignOp>(op))
      return checkVariable(op, assign.getVariable(), assign.getValue());
    if (nn::isUpdate(op))
      return checkVariable(op, nn::updatedVariable(op), op->getOperand(0));
    return success();
  }

  StagingSizes takeSizes() { return std::move(sizes); }

private:
  /// The first rank of the class whose part is not a `local`.
  std::optional<int64_t> otherPart(dist::LayoutAttr layout,
                                   RankedTensorType global, Type local) {
    ArrayRef<int64_t> ranks = classOp.getRanks();
    if (grid)
      return dist::findOtherPart(grid, layout, global, ranks, local);
    if (ranks.empty() || local == global)
      return std::nullopt;
    return ranks.front();
  }

  /// Every rank of the class has a part of the type of `value`.
  LogicalResult checkType(Operation *op, StringRef what, Value value,
                          dist::LayoutAttr layout, RankedTensorType global) {
    // A fault ends the check, so what has been seen before is right.
    if (!seen.insert({layout, global, value.getType()}).second)
      return success();
    std::optional<int64_t> other = otherPart(layout, global, value.getType());
    if (!other)
      return success();
    return op->emitError() << what << " has type " << value.getType()
                           << ", but the part of " << global << " that rank "
                           << *other << " has in layout " << layout << " is "
                           << partOf(grid, layout, global, *other)
                           << "; ranks with parts of other sizes belong to "
                              "another class than @"
                           << classOp.getSymName();
  }

  LogicalResult checkVariable(Operation *op, StringRef name, Value value) {
    auto variable = symbols.lookup<nn::VariableOp>(name);
    return checkType(op, "the value of '" + name.str() + "'", value,
                     dist::layoutOf(variable), variable.getTensorType());
  }

  LogicalResult checkMove(spmd::ReshardOp move) {
    if (!grid)
      return move->emitError()
             << "a move needs the grid of its layouts, but the "
                "module has no attribute "
             << dist::kGridAttr << "; partition the module first";
    if (failed(checkType(move, "the operand", move.getX(), move.getFrom(),
                         move.getGlobalType())) ||
        failed(checkType(move, "the result", move.getY(), move.getTo(),
                         move.getGlobalType())))
      return failure();
    auto isBox = [](Operation *user) {
      auto slice = dyn_cast<nn::SliceOp>(user);
      return slice && llvm::all_of(slice.getSteps(),
                                   [](int64_t step) { return step == 1; });
    };
    if (isUnpackedInStrips(move) &&
        (!isa<spmd::HaloExchangeOp, spmd::ExchangeOp>(move) ||
         !llvm::all_of(move->getUsers(), isBox)))
      return move->emitError() << "'" << spmd::kStripsAttr
                               << "' needs a halo exchange that only slices "
                                  "with steps of 1 read";
    if (isa<spmd::SliceOp>(move) || classOp.getRanks().empty())
      return success();
    auto [it, isNew] = sizes.try_emplace(move.getReshard(), 0);
    if (!isNew)
      return success();
    const std::vector<int64_t> &elements = stagingsOf(move);
    int64_t first = classOp.getRanks().front();
    it->second = elements[first];
    for (int64_t rank : classOp.getRanks())
      if (elements[rank] != elements[first])
        return move->emitError()
               << "rank " << rank << " sends and receives " << elements[rank]
               << " elements, but rank " << first << " of the same class @"
               << classOp.getSymName() << " " << elements[first]
               << "; ranks of one class need equal staging buffers, put "
                  "these into classes of their own";
    return success();
  }

  const std::vector<int64_t> &stagingsOf(spmd::ReshardOp move) {
    std::vector<int64_t> &elements = tables[move.getReshard()];
    if (!elements.empty())
      return elements;
    dist::Move plain;
    plain.kind = moveKindOf(move);
    plain.to = dist::toLayout(grid, move.getTo());
    plain.axes = grid.findAxes(move.getAxes());
    llvm::sort(plain.axes);
    elements = dist::stagingElements(
        dist::toGrid(grid), dist::sizesOf(move.getGlobalType()),
        dist::toLayout(grid, move.getFrom()), plain);
    return elements;
  }

  StagingTables &tables;
  spmd::ClassOp classOp;
  SymbolTable symbols;
  dist::GridAttr grid;
  StagingSizes sizes;
  DenseSet<std::tuple<Attribute, Type, Type>> seen;
};

} // namespace

FailureOr<StagingSizes> partita::checkParts(spmd::ClassOp classOp,
                                            ArrayRef<func::FuncOp> functions,
                                            StagingTables &tables) {
  PartCheck check(classOp, tables);
  if (failed(check.checkRanks()))
    return failure();
  for (func::FuncOp function : functions)
    for (Operation &op : function.front())
      if (failed(check.check(&op)))
        return failure();
  return check.takeSizes();
}
