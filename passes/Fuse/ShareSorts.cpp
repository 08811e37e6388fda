//===- ShareSorts.cpp - A layer of experts sorts its rows once ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Experts.h"
#include "dialects/NN/IR/Recomputed.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Fuse/Passes.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_SHARESORTS
#include "passes/Fuse/Passes.h.inc"
} // namespace partita

namespace {

void shareSorts(Block &block) {
  DenseMap<std::tuple<Value, Type, Attribute>, SortChoicesOp> sorts;
  auto share = [&](auto op) {
    Value experts = op.getExperts();
    if (op.getOrder() || tensorType(experts).getNumElements() == 0)
      return;
    SortChoicesOp &sort =
        sorts[{routingOf(op), experts.getType(), op.getLimitAttr()}];
    // No operation may use a result of a later pass.
    if (!sort || passOf(sort.getOrder()) > passOf(op.getOperation())) {
      ArrayRef<int64_t> shape = shapeOf(experts);
      sort = PassBuilder(op).create<SortChoicesOp>(
          op.getLoc(), tensorType(experts).clone({2, shape[0], shape[1]}),
          experts, op.getLimitAttr());
      inheritRecomputed(op, sort);
    }
    op.getOrderMutable().assign(sort.getOrder());
  };
  for (Operation &op : block)
    if (auto matmul = dyn_cast<RoutedMatmulOp>(op))
      share(matmul);
    else if (auto gradient = dyn_cast<RoutedMatmulGradOp>(op))
      share(gradient);
}

struct ShareSortsPass : partita::impl::ShareSortsBase<ShareSortsPass> {
  void runOnOperation() override {
    getOperation().walk(
        [](func::FuncOp function) { llvm::for_each(function, shareSorts); });
  }
};

} // namespace
