//===- StageAxes.cpp - Axes of narrower pipeline ranks --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Partition/StageAxes.h"

using namespace mlir;
using namespace partita;
using namespace partita::dist;

StageAxes::StageAxes(GridAttr planned, GridAttr full, int64_t pipeRank) {
  if (!full.isRagged())
    return;
  from = planned.getAxes().front();
  GridAttr own = full.getSubGrid(pipeRank);
  if (own.getAxes().size() == planned.getAxes().size())
    to = own.getAxes().front();
}

StageAxes StageAxes::withoutAxis() const {
  StageAxes without = *this;
  without.to = {};
  return without;
}

SmallVector<StringAttr> StageAxes::translate(ArrayRef<StringAttr> axes) const {
  SmallVector<StringAttr> own;
  for (StringAttr axis : axes)
    if (axis != from || to)
      own.push_back(axis == from ? to : axis);
  return own;
}

ArrayAttr StageAxes::translate(ArrayAttr axes) const {
  SmallVector<StringAttr> names(axes.getAsRange<StringAttr>());
  return ArrayAttr::get(axes.getContext(),
                        llvm::to_vector_of<Attribute>(translate(names)));
}

SplitAttr StageAxes::translate(SplitAttr split) const {
  SmallVector<StringAttr> dims;
  SmallVector<ArrayAttr> axes;
  SmallVector<int64_t> blocks;
  SmallVector<DenseI64ArrayAttr> tables;
  for (auto [dim, planned, block, table] :
       llvm::zip_equal(split.getDims(), split.getAxes(), split.getBlocks(),
                       split.getRanges())) {
    ArrayAttr own = translate(planned);
    if (own.empty())
      continue;
    if (own != planned && !table.empty())
      return {};
    dims.push_back(dim);
    axes.push_back(own);
    blocks.push_back(block);
    tables.push_back(table);
  }
  return SplitAttr::get(split.getContext(), dims, axes, blocks, tables);
}

LayoutAttr StageAxes::translate(LayoutAttr layout) const {
  MLIRContext *context = layout.getContext();
  SmallVector<ArrayAttr> dims(layout.getDims());
  SmallVector<int64_t> blocks(layout.getBlocks());
  SmallVector<DenseI64ArrayAttr> tables(layout.getRanges());
  for (auto [axes, block, table] : llvm::zip_equal(dims, blocks, tables)) {
    ArrayAttr planned = std::exchange(axes, translate(axes));
    if (axes.empty()) {
      block = 1;
      table = DenseI64ArrayAttr::get(context, {});
    } else if (axes != planned && !table.empty()) {
      return {};
    }
  }
  return LayoutAttr::get(context, dims, blocks, tables, layout.getPartialKind(),
                         layout.getPartial(), translate(layout.getVarying()));
}

SyncAttr StageAxes::translate(SyncAttr sync) const {
  return SyncAttr::get(sync.getContext(), sync.getMethod(),
                       translate(sync.getAxes()), sync.getAlgorithm());
}
