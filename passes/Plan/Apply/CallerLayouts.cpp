//===- CallerLayouts.cpp - Where a function's tensors lie -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Apply/CallerLayouts.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/NN/IR/Function.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Plan/Apply/Sources.h"

using namespace mlir;
using partita::nn::CallerLayout;

namespace partita::plan {

/// A tensor without dimensions cannot be sharded, and is always replicated.
static dist::LayoutAttr layoutFor(CallerLayout kind, Type type,
                                  dist::GridAttr gridAttr) {
  const dist::Sizes sizes = dist::sizesOf(cast<RankedTensorType>(type));
  const dist::Grid grid = dist::toGrid(gridAttr);
  dist::Layout layout = dist::Layout::replicated(sizes.size());
  if (kind != CallerLayout::replicated && !sizes.empty()) {
    const int64_t rows = sizes.front(), ranks = grid.numRanks();
    const int64_t chunk = kind == CallerLayout::first
                              ? rows
                              : llvm::divideCeilSigned(rows, ranks);
    dist::DimCut &cut = layout.dims.front();
    llvm::append_range(cut.axes, llvm::seq(int(grid.sizes.size())));
    for (int64_t rank = 0; rank < ranks; ++rank)
      cut.ranges.push_back(
          {std::min(rank * chunk, rows), std::min((rank + 1) * chunk, rows)});
  }
  return dist::toAttr(type.getContext(), gridAttr,
                      dist::simplify(grid, std::move(layout), sizes));
}

void imposeCallerLayouts(ModuleOp module, dist::GridAttr grid) {
  const std::optional<nn::FunctionForm> form = nn::FunctionForm::of(module);
  if (!form)
    return;
  for (auto step : module.getOps<func::FuncOp>()) {
    for (auto [i, type] : llvm::enumerate(step.getArgumentTypes()))
      step.setArgAttr(i, dist::kLayoutAttr, layoutFor(form->data, type, grid));
    for (auto [i, type] : llvm::enumerate(step.getResultTypes()))
      step.setResultAttr(i, dist::kLayoutAttr,
                         layoutFor(form->data, type, grid));
  }
  for (auto variable : module.getOps<nn::VariableOp>()) {
    // The library owns the constants.
    if (variable.getRole() == nn::Role::constant)
      continue;
    // As in FSDP2, running statistics and other buffers are not sharded.
    const bool isBufferBesideRows =
        form->weights == CallerLayout::rows && !stages::isParameter(variable);
    const dist::LayoutAttr layout =
        layoutFor(isBufferBesideRows ? CallerLayout::replicated : form->weights,
                  variable.getTensorType(), grid);
    if (layout.isReplicated())
      variable->removeAttr(dist::kLayoutAttr);
    else
      variable->setAttr(dist::kLayoutAttr, layout);
  }
}

} // namespace partita::plan
