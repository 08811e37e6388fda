//===- Pipeline.cpp - Ranks of a model with stages ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Pipeline.h"
#include "mlir/IR/Builders.h"
#include "mlir/IR/BuiltinOps.h"
#include "llvm/ADT/MapVector.h"
#include <set>

using namespace mlir;

namespace partita::dist {

LogicalResult PipelineAttr::verify(function_ref<InFlightDiagnostic()> emitError,
                                   DenseI64ArrayAttr placement, PipelineOrder,
                                   int64_t warmup, DenseI64ArrayAttr widths) {
  if (placement.size() < 2 || placement.size() > kMostStages) // C1
    return emitError() << "a pipeline has " << placement.size()
                       << " stages, expected 2 to " << kMostStages;
  ArrayRef<int64_t> list = placement;
  std::set<int64_t> used(list.begin(), list.end());
  auto count = int64_t(used.size());
  if (count < 2 || *used.begin() != 0 || *used.rbegin() != count - 1) // C2
    return emitError() << "stages must use the pipeline ranks 0, 1 and so on "
                          "without a gap; found "
                       << placement;
  constexpr int64_t kMostWidth = 1 << 20;
  if (widths && (widths.size() != count || // C3
                 *llvm::min_element(widths.asArrayRef()) < 1 ||
                 *llvm::max_element(widths.asArrayRef()) > kMostWidth))
    return emitError() << "expected a width from 1 to " << kMostWidth
                       << " for each of the " << count
                       << " pipeline ranks, found " << widths;
  if (warmup < 1 || warmup > kMostMicroBatches) // C4
    return emitError() << "warmup is " << warmup << ", expected 1 to "
                       << kMostMicroBatches;
  return success();
}

PipelineAttr PipelineAttr::of(Operation *op) {
  if (!llvm::isa<ModuleOp>(op))
    op = op->getParentOfType<ModuleOp>();
  return op ? op->getAttrOfType<PipelineAttr>(kKey) : PipelineAttr();
}

int64_t PipelineAttr::getNumPipeRanks() const {
  return *llvm::max_element(getPlacement().asArrayRef()) + 1;
}

SmallVector<int64_t> PipelineAttr::getStagesOf(int64_t pipeRank) const {
  SmallVector<int64_t> stages;
  for (auto [stage, place] : llvm::enumerate(getPlacement().asArrayRef()))
    if (place == pipeRank)
      stages.push_back(int64_t(stage));
  return stages;
}

GridAttr PipelineAttr::getFullGrid(GridAttr planned) const {
  Builder builder(getContext());
  SmallVector<StringAttr> axes = {builder.getStringAttr(kAxis)};
  SmallVector<int64_t> sizes = {getNumPipeRanks()};
  llvm::append_range(axes, planned.getAxes());
  llvm::append_range(sizes, planned.getSizes());
  if (!getWidths() || axes.size() == 1 ||
      llvm::all_of(getWidths().asArrayRef(),
                   [&](int64_t width) { return width == sizes[1]; }))
    return GridAttr::get(getContext(), axes, sizes);
  // An axis has one size, so each other width gets an axis of its own.
  llvm::MapVector<int64_t, SmallVector<int64_t>> byWidth;
  byWidth[sizes[1]];
  for (auto [pipeRank, width] : llvm::enumerate(getWidths().asArrayRef()))
    if (width > 1)
      byWidth[width].push_back(int64_t(pipeRank));
  SmallVector<DenseI64ArrayAttr> on(axes.size(),
                                    builder.getDenseI64ArrayAttr({}));
  on[1] = builder.getDenseI64ArrayAttr(byWidth.front().second);
  for (const auto &[width, pipeRanks] : llvm::drop_begin(byWidth)) {
    std::string name = (axes[1].getValue() + "_" + Twine(width)).str();
    while (planned.findAxis(name) >= 0)
      name += "_";
    axes.insert(axes.begin() + 2, builder.getStringAttr(name));
    sizes.insert(sizes.begin() + 2, width);
    on.insert(on.begin() + 2, builder.getDenseI64ArrayAttr(pipeRanks));
  }
  return GridAttr::get(getContext(), axes, sizes, on);
}

bool isCutIntoStages(Operation *op) {
  GridAttr grid = gridOf(op);
  return grid && grid.findAxis(PipelineAttr::kAxis) == 0 &&
         PipelineAttr::of(op);
}

GridAttr fullGridOf(Operation *op) {
  GridAttr grid = gridOf(op);
  auto pipeline = PipelineAttr::of(op);
  return grid && pipeline && !isCutIntoStages(op) ? pipeline.getFullGrid(grid)
                                                  : grid;
}

int64_t pipeRankOf(Operation *op, int64_t rank) {
  return PipelineAttr::of(op) ? fullGridOf(op).getCoordinate(rank, 0) : 0;
}

std::optional<int64_t> stageOf(Operation *op) {
  auto stage = op->getDiscardableAttr(kStageAttr);
  return stage ? std::optional(cast<IntegerAttr>(stage).getInt())
               : std::nullopt;
}

void setStage(Operation *op, int64_t stage) {
  op->setDiscardableAttr(kStageAttr, Builder(op).getI64IntegerAttr(stage));
}

SmallVector<int64_t> holdersOf(Operation *variable) {
  if (auto holders = variable->getAttrOfType<DenseI64ArrayAttr>(kHeldByAttr))
    return SmallVector<int64_t>(holders.asArrayRef());
  auto pipeline = PipelineAttr::of(variable);
  return llvm::to_vector(
      llvm::seq<int64_t>(pipeline ? pipeline.getNumPipeRanks() : 1));
}

bool spansAxis(Operation *op, int64_t pipeRank, int axis) {
  return !isCutIntoStages(op) ||
         (axis > 0 && gridOf(op).hasAxisOn(axis, pipeRank));
}

} // namespace partita::dist
