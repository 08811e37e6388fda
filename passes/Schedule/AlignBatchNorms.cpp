//===- AlignBatchNorms.cpp - Batch norms of parallel branches -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Recomputed.h"
#include "passes/Schedule/Overlap.h"
#include "passes/Schedule/Passes.h"

using namespace mlir;
using namespace partita;

namespace partita {
#define GEN_PASS_DEF_ALIGNBATCHNORMS
#include "passes/Schedule/Passes.h.inc"
} // namespace partita

namespace {

/// What is computed earlier lives longer, so only short chains are hoisted.
constexpr size_t kMostHoisted = 16;
/// Statistics that are looked at behind each; keeps the pass linear.
constexpr size_t kLookAhead = 64;

enum class Statistic { none, mean, variance, moments, gradientSums };

Statistic statisticOf(spmd::AllReduceOp reduce) {
  if (Operation *source = reduce.getX().getDefiningOp();
      source && source->hasAttr(spmd::kPartialOverAttr))
    return Statistic::moments;
  for (Operation *user : reduce.getY().getUsers()) {
    if (auto normalize = dyn_cast<nn::NormalizeOp>(user))
      return normalize.getMean() == reduce.getY() ? Statistic::mean
                                                  : Statistic::variance;
    if (isa<nn::NormalizeGradOp>(user) &&
        reduce.getX().getDefiningOp<nn::NormalizeSumsOp>())
      return Statistic::gradientSums;
  }
  return Statistic::none;
}

/// One all-reduce, in all rank classes.
struct Reduction {
  SmallVector<spmd::AllReduceOp> ops;
  Statistic statistic = Statistic::none;
};

/// The all-reduces of batch norms in the classes' functions of one phase.
std::vector<Reduction> statisticsOf(ArrayRef<func::FuncOp> functions) {
  std::vector<Reduction> all;
  for (func::FuncOp function : functions)
    for (auto [i, op] : llvm::enumerate(function.getOps<spmd::AllReduceOp>())) {
      all.resize(std::max(all.size(), i + 1));
      all[i].ops.push_back(op);
      // A class without elements does not show what a sum is for.
      all[i].statistic = std::max(all[i].statistic, statisticOf(op));
    }
  if (!all.empty() && all.back().ops.size() != functions.size())
    return {};
  llvm::erase_if(all, [](const Reduction &reduction) {
    return reduction.statistic == Statistic::none;
  });
  return all;
}

/// Adds what `value` needs from `first` on to `chain`, producers first. False
/// if that cannot go before `first`.
bool collectChain(Value value, Operation *first,
                  llvm::SetVector<Operation *> &chain, size_t depth = 0) {
  Operation *op = value.getDefiningOp();
  if (!op || op->isBeforeInBlock(first) || chain.contains(op))
    return true;
  if (depth >= kMostHoisted || spmd::isCollective(op) || !isPure(op) ||
      nn::isRecomputed(op))
    return false;
  for (Value operand : op->getOperands())
    if (!collectChain(operand, first, chain, depth + 1))
      return false;
  chain.insert(op);
  return chain.size() <= kMostHoisted;
}

/// Moves `later` behind the run of all-reduces from `first` to `last`, in all
/// classes or in none.
bool hoist(Reduction &later, Reduction &first, Reduction &last) {
  if (later.statistic != first.statistic ||
      later.ops.front().getAxes() != first.ops.front().getAxes())
    return false;
  SmallVector<llvm::SetVector<Operation *>> chains(later.ops.size());
  for (auto [op, head, chain] : llvm::zip_equal(later.ops, first.ops, chains))
    if (!collectChain(op.getX(), head, chain))
      return false;
  for (auto [op, head, tail, chain] :
       llvm::zip_equal(later.ops, first.ops, last.ops, chains)) {
    for (Operation *needed : chain)
      needed->moveBefore(head);
    op->moveAfter(tail);
  }
  return true;
}

void alignStatistics(ArrayRef<func::FuncOp> functions) {
  std::vector<Reduction> all = statisticsOf(functions);
  for (size_t first = 0, last = 0; first < all.size(); first = ++last) {
    size_t end = std::min(all.size(), first + kLookAhead);
    for (size_t i = first + 1; i < end; ++i)
      if (hoist(all[i], all[first], all[last]))
        std::rotate(all.begin() + ++last, all.begin() + i, all.begin() + i + 1);
  }
}

struct AlignBatchNormsPass
    : partita::impl::AlignBatchNormsBase<AlignBatchNormsPass> {
  void runOnOperation() override {
    for (auto &[phase, functions] : spmd::functionsByPhase(getOperation()))
      alignStatistics(functions);
  }
};

} // namespace
