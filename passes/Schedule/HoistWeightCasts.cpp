//===- HoistWeightCasts.cpp - Weights are cast by their update ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/Interfaces/Downcasts.h"
#include "dialects/NN/IR/Pass.h"
#include "dialects/NN/IR/Recomputed.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "passes/Schedule/Passes.h"
#include "llvm/ADT/StringSet.h"

using namespace mlir;
using namespace partita;

namespace partita {
#define GEN_PASS_DEF_HOISTWEIGHTCASTS
#include "passes/Schedule/Passes.h.inc"
} // namespace partita

namespace {

bool trains(func::FuncOp function) {
  return spmd::phaseOf(function) == spmd::Phase::step ||
         spmd::phaseOf(function) == spmd::Phase::accumulate;
}

/// Returns what `cast` makes of `value`, a view of a parameter, as that view of
/// the parameter's `copy`.
Value viewOfCopy(Value value, Value copy, nn::CastOp cast) {
  Operation *view = value.getDefiningOp();
  if (isa<nn::ReadOp>(view))
    return copy;
  Value source = viewOfCopy(view->getOperand(0), copy, cast);
  auto halved = [&](Type type) {
    return llvm::cast<RankedTensorType>(type).clone(
        cast.getType().getElementType());
  };
  Operation *clone = nn::PassBuilder(cast).clone(*view);
  nn::inheritRecomputed(cast, clone);
  clone->setOperand(0, source);
  clone->getResult(0).setType(halved(value.getType()));
  if (auto slice = dyn_cast<spmd::SliceOp>(clone))
    slice.setGlobal(halved(slice.getGlobal()));
  return clone->getResult(0);
}

/// Erases `op`, and the views and the read before it that nothing else uses.
void eraseWithSources(Operation *op) {
  while (op && op->use_empty()) {
    Operation *source =
        op->getNumOperands() > 0 ? op->getOperand(0).getDefiningOp() : nullptr;
    std::exchange(op, source)->erase();
  }
}

struct HoistWeightCastsPass
    : partita::impl::HoistWeightCastsBase<HoistWeightCastsPass> {
  void runOnOperation() override {
    ModuleOp module = getOperation();
    if (failed(nn::verifyFunctions(module)))
      return signalPassFailure();
    SymbolTable symbols(module);
    addCopies(symbols);
    llvm::StringSet<> stillRead;
    for (auto function : module.getOps<func::FuncOp>()) {
      readCopies(function, symbols);
      for (auto read : function.getOps<nn::ReadOp>())
        if (trains(function) && !read->use_empty())
          stillRead.insert(read.getVariable());
    }
    for (auto parameter : module.getOps<nn::VariableOp>())
      if (parameter->hasAttr(spmd::kCopyAttr) &&
          !parameter->hasAttr(nn::kWrittenAttr) &&
          !stillRead.contains(parameter.getSymName()))
        parameter->setAttr(spmd::kReadsOnlyCopyAttr,
                           UnitAttr::get(&getContext()));
  }

private:
  /// A rank class that does not update a parameter could not keep its copy.
  void addCopies(SymbolTable &symbols) {
    ModuleOp module = getOperation();
    llvm::StringMap<int64_t> updates;
    llvm::StringMap<Type> types;
    for (auto function : module.getOps<func::FuncOp>())
      for (Operation &op : function.front())
        if (nn::isUpdate(&op))
          ++updates[nn::updatedVariable(&op)];
        else if (nn::ReadOp read = dist::weightCastBy(&op);
                 read && trains(function))
          types.try_emplace(read.getVariable(),
                            nn::tensorType(op.getResult(0)).getElementType());
    std::map<int64_t, int64_t> classesOfPipeRank;
    for (auto rankClass : module.getOps<spmd::ClassOp>())
      ++classesOfPipeRank[rankClass.getPipeRank()];
    for (auto parameter : llvm::to_vector(module.getOps<nn::VariableOp>())) {
      StringRef name = parameter.getSymName();
      int64_t classes = 0;
      for (int64_t holder : dist::holdersOf(parameter))
        classes += classesOfPipeRank[holder];
      if (!types.contains(name) || updates.lookup(name) != classes ||
          classes == 0 || parameter->hasAttr(spmd::kCopyAttr))
        continue;
      RankedTensorType type = parameter.getTensorType().clone(types[name]);
      OpBuilder builder(&getContext());
      auto copy = builder.create<nn::VariableOp>(
          parameter.getLoc(),
          (name + (type.getElementType().isBF16() ? ".bf16" : ".fp16")).str(),
          nn::Role::optimizer, type, builder.getZeroAttr(type));
      for (StringRef attribute :
           {dist::kLayoutAttr, dist::kSyncAttr, dist::kHeldByAttr})
        if (Attribute value = parameter->getAttr(attribute))
          copy->setAttr(attribute, value);
      parameter->setAttr(spmd::kCopyAttr,
                         FlatSymbolRefAttr::get(symbols.insert(
                             copy, std::next(parameter->getIterator()))));
      ++numCopies;
    }
  }

  static void readCopies(func::FuncOp function, const SymbolTable &symbols) {
    llvm::StringMap<Value> reads;
    for (auto cast : llvm::to_vector(function.getOps<nn::CastOp>())) {
      nn::ReadOp read = dist::weightCastBy(cast);
      if (!read)
        continue;
      auto copy = symbols.lookup<nn::VariableOp>(
          spmd::copyNameOf(symbols.lookup(read.getVariable())));
      Type element = cast.getType().getElementType();
      if (!copy || copy.getTensorType().getElementType() != element)
        continue;
      Value &value = reads[read.getVariable()];
      if (!value)
        value = nn::PassBuilder(read, nn::Pass::forward)
                    .create<nn::ReadOp>(read.getLoc(),
                                        nn::tensorType(read).clone(element),
                                        copy.getSymName());
      cast.replaceAllUsesWith(viewOfCopy(cast.getX(), value, cast));
      eraseWithSources(cast);
    }
  }
};

} // namespace
