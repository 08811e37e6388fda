//===- Layouts.cpp - Layouts derived from iteration spaces ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Derivation of operand and result layouts from a split.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/NN/IR/NNOps.h"
#include "mlir/IR/Operation.h"
#include "llvm/ADT/STLExtras.h"

using namespace mlir;
using namespace partita;
using namespace partita::dist;

namespace {

std::vector<int> sortedAxes(GridAttr grid, ArrayRef<StringAttr> axes) {
  std::vector<int> indices;
  for (StringAttr axis : axes)
    if (int index = grid.findAxis(axis.getValue()); index >= 0)
      indices.push_back(index);
  llvm::sort(indices);
  return indices;
}

DimCut toCut(GridAttr grid, ArrayRef<Attribute> axes, int64_t block,
             ArrayRef<int64_t> table) {
  DimCut cut;
  cut.axes = grid.findAxes(axes);
  cut.block = block;
  for (size_t i = 0; i + 1 < table.size(); i += 2)
    cut.ranges.push_back({table[i], table[i + 1]});
  return cut;
}

ArrayAttr axesAttr(MLIRContext *context, GridAttr grid, ArrayRef<int> axes) {
  SmallVector<Attribute> names;
  for (int axis : axes)
    names.push_back(grid.getAxes()[axis]);
  return ArrayAttr::get(context, names);
}

DenseI64ArrayAttr tableAttr(MLIRContext *context,
                            const std::vector<Range> &ranges) {
  SmallVector<int64_t> table;
  for (Range range : ranges) {
    table.push_back(range.begin);
    table.push_back(range.end);
  }
  return DenseI64ArrayAttr::get(context, table);
}

RankedTensorType typeOf(Value value) {
  return cast<RankedTensorType>(value.getType());
}

} // namespace

bool partita::dist::isRepeatedByRanks(GridAttr grid, SplitAttr split) {
  for (auto [axis, size] : llvm::zip(grid.getAxes(), grid.getSizes())) {
    auto hasAxis = [name = axis](ArrayAttr axes) {
      return llvm::is_contained(axes, name);
    };
    if (size > 1 && axis != PipelineAttr::kAxis &&
        (!split || llvm::none_of(split.getAxes(), hasAxis)))
      return true;
  }
  return false;
}

DimCut partita::dist::cutOf(GridAttr grid, SplitAttr split, StringRef dim) {
  int index = split ? split.find(dim) : -1;
  if (index < 0)
    return {};
  return toCut(grid, split.getAxes()[index].getValue(),
               split.getBlocks()[index], split.getRanges()[index].asArrayRef());
}

Cuts partita::dist::cutsOf(GridAttr grid, const nn::IterationSpace &space,
                           SplitAttr split) {
  Cuts cuts;
  for (const nn::IterationDim &dim : space.dims)
    cuts.push_back(cutOf(grid, split, dim.name));
  return cuts;
}

OpLayouts partita::dist::deriveLayouts(Operation *op,
                                       const nn::IterationSpace &space,
                                       GridAttr gridAttr, SplitAttr split,
                                       ArrayRef<LayoutAttr> have) {
  MLIRContext *context = op->getContext();
  Grid grid = toGrid(gridAttr);
  OpLayouts layouts;
  Cuts cuts = cutsOf(gridAttr, space, split);
  for (auto [operand, map] : llvm::zip(op->getOperands(), space.operands))
    layouts.operands.push_back(toAttr(
        context, gridAttr,
        indexedLayout(grid, space, map, cuts, typeOf(operand).getShape())));

  // Axes on which an operand differs from rank to rank reach the results.
  SmallVector<int> inherited;
  for (LayoutAttr layout : have)
    if (layout)
      for (int axis : sortedAxes(gridAttr, layout.getVarying()))
        if (!llvm::is_contained(inherited, axis))
          inherited.push_back(axis);

  for (unsigned r = 0; r < space.results.size(); ++r) {
    ArrayRef<int64_t> shape = typeOf(op->getResult(r)).getShape();
    Layout layout = resultLayout(grid, space, r, cuts, shape);
    llvm::SmallVector<int> indexing;
    for (const DimCut &cut : layout.dims)
      llvm::append_range(indexing, cut.axes);
    for (int axis : inherited)
      if (!llvm::is_contained(indexing, axis) &&
          !llvm::is_contained(layout.partial, axis) &&
          !llvm::is_contained(layout.varying, axis))
        layout.varying.push_back(axis);
    llvm::sort(layout.varying);
    layouts.results.push_back(toAttr(context, gridAttr, layout));
    layouts.computed.push_back(layouts.results.back());
    if (space.computed.empty())
      continue;
    layout.dims =
        indexedLayout(grid, space, space.computed[r], cuts, shape).dims;
    layouts.computed.back() = toAttr(context, gridAttr, layout);
  }
  return layouts;
}

SmallVector<Range, 6> partita::dist::boundsOf(GridAttr gridAttr,
                                              const nn::IterationSpace &space,
                                              SplitAttr split, int64_t rank) {
  Grid grid = toGrid(gridAttr);
  SmallVector<Range, 6> bounds;
  for (const nn::IterationDim &dim : space.dims) {
    DimCut cut = cutOf(gridAttr, split, dim.name);
    bounds.push_back(cut.axes.empty()
                         ? Range{0, dim.size}
                         : cut.rangeOf(dim.size, grid.partsOf(cut.axes),
                                       grid.partOf(rank, cut.axes)));
  }
  return bounds;
}

SplitAttr partita::dist::makeSplit(MLIRContext *context, GridAttr grid,
                                   const nn::IterationSpace &space,
                                   ArrayRef<DimCut> cuts) {
  SmallVector<StringAttr> dims;
  SmallVector<ArrayAttr> axes;
  SmallVector<int64_t> blocks;
  SmallVector<DenseI64ArrayAttr> ranges;
  for (auto [dim, cut] : llvm::zip(space.dims, cuts)) {
    if (cut.axes.empty())
      continue;
    dims.push_back(StringAttr::get(context, dim.name));
    axes.push_back(axesAttr(context, grid, cut.axes));
    blocks.push_back(cut.block);
    ranges.push_back(tableAttr(context, cut.ranges));
  }
  return dims.empty() ? SplitAttr()
                      : SplitAttr::get(context, dims, axes, blocks, ranges);
}

Box partita::dist::boxOf(GridAttr grid, LayoutAttr layout,
                         RankedTensorType type, int64_t rank) {
  return boxOf(toGrid(grid), toLayout(grid, layout), sizesOf(type), rank);
}

RankedTensorType partita::dist::localType(GridAttr grid, LayoutAttr layout,
                                          RankedTensorType type, int64_t rank) {
  if (!type.getEncoding() &&
      llvm::all_of(layout.getDims(), std::mem_fn(&ArrayAttr::empty)))
    return type;
  SmallVector<int64_t> shape;
  for (Range range : boxOf(grid, layout, type, rank))
    shape.push_back(range.size());
  return RankedTensorType::get(shape, type.getElementType());
}

std::optional<int64_t> partita::dist::findOtherPart(GridAttr gridAttr,
                                                    LayoutAttr layout,
                                                    RankedTensorType type,
                                                    ArrayRef<int64_t> ranks,
                                                    Type local) {
  auto part = dyn_cast<RankedTensorType>(local);
  bool isAlike = part && part.getRank() == type.getRank() &&
                 part.getElementType() == type.getElementType() &&
                 !part.getEncoding();
  Grid grid = toGrid(gridAttr);
  Layout cuts = toLayout(gridAttr, layout);
  std::vector<std::vector<Range>> ranges;
  for (auto [cut, size] : llvm::zip(cuts.dims, type.getShape()))
    ranges.push_back(rangesOf(grid, cut, size));
  const int64_t *other = llvm::find_if(ranks, [&](int64_t rank) {
    for (size_t d = 0; isAlike && d < ranges.size(); ++d)
      if (ranges[d][grid.partOf(rank, cuts.dims[d].axes)].size() !=
          part.getDimSize(d))
        return true;
    return !isAlike;
  });
  return other == ranks.end() ? std::nullopt : std::optional(*other);
}

ArrayRef<Attribute> partita::dist::batchAxesOf(BlockArgument input) {
  std::optional<int> dim = nn::batchDimOf(input);
  auto layout = nn::attrOf<LayoutAttr>(input, kLayoutAttr);
  if (!dim || !layout || size_t(*dim) >= layout.getDims().size())
    return {};
  return layout.getAxesOf(*dim);
}

LayoutAttr partita::dist::withoutPartial(LayoutAttr layout) {
  return LayoutAttr::get(layout.getContext(), layout.getDims(),
                         layout.getBlocks(), layout.getRanges(), Combine::none,
                         {}, layout.getVarying());
}

LayoutAttr partita::dist::tilingOf(GridAttr gridAttr, LayoutAttr attr,
                                   RankedTensorType type) {
  Grid grid = toGrid(gridAttr);
  Layout layout = toLayout(gridAttr, attr);
  for (auto [cut, size] : llvm::zip(layout.dims, type.getShape())) {
    // The runtime loads and saves shards in the order of the ranks, which a
    // flip reverses.
    if (!tilesInOrder(rangesOf(grid, cut, size), size))
      cut.ranges.clear();
  }
  return toAttr(attr.getContext(), gridAttr,
                simplify(grid, std::move(layout), sizesOf(type)));
}

bool partita::dist::sameLayout(GridAttr gridAttr, LayoutAttr a, LayoutAttr b,
                               RankedTensorType type) {
  if (a == b)
    return true;
  Layout left = toLayout(gridAttr, a), right = toLayout(gridAttr, b);
  return left.partial == right.partial && left.varying == right.varying &&
         left.combine == right.combine &&
         sameBoxes(toGrid(gridAttr), left, right, sizesOf(type));
}

Grid partita::dist::toGrid(GridAttr grid) {
  Grid plain{grid.getSizes().vec()};
  for (int64_t i = 0; grid.isRagged() && i < plain.sizes.front(); ++i) {
    Grid &own = plain.pipeRanks.emplace_back(Grid{{1}});
    for (int axis = 1; axis < int(plain.sizes.size()); ++axis)
      own.sizes.push_back(grid.hasAxisOn(axis, i) ? plain.sizes[axis] : 1);
  }
  return plain;
}

Layout partita::dist::toLayout(GridAttr grid, LayoutAttr layout) {
  Layout result;
  for (auto [axes, block, ranges] : llvm::zip_equal(
           layout.getDims(), layout.getBlocks(), layout.getRanges()))
    result.dims.push_back(
        toCut(grid, axes.getValue(), block, ranges.asArrayRef()));
  result.partial = sortedAxes(grid, layout.getPartial());
  result.varying = sortedAxes(grid, layout.getVarying());
  if (!result.partial.empty())
    result.combine = layout.getPartialKind();
  return result;
}

LayoutAttr partita::dist::toAttr(MLIRContext *context, GridAttr grid,
                                 const Layout &layout) {
  SmallVector<ArrayAttr> dims;
  SmallVector<int64_t> blocks;
  SmallVector<DenseI64ArrayAttr> ranges;
  // Most dimensions are not sharded, and looking up an attribute is slow.
  ArrayAttr noAxes = axesAttr(context, grid, {});
  DenseI64ArrayAttr noTable = tableAttr(context, {});
  for (const DimCut &cut : layout.dims) {
    dims.push_back(cut.axes.empty() ? noAxes
                                    : axesAttr(context, grid, cut.axes));
    blocks.push_back(cut.axes.empty() ? 1 : cut.block);
    ranges.push_back(cut.ranges.empty() ? noTable
                                        : tableAttr(context, cut.ranges));
  }
  SmallVector<StringAttr> partial, varying;
  for (int axis : layout.partial)
    partial.push_back(grid.getAxes()[axis]);
  for (int axis : layout.varying)
    varying.push_back(grid.getAxes()[axis]);
  return LayoutAttr::get(context, dims, blocks, ranges, layout.combine, partial,
                         varying);
}

Sizes partita::dist::sizesOf(RankedTensorType type) {
  return {type.getShape().begin(), type.getShape().end()};
}

std::string partita::dist::describeAxes(GridAttr grid) {
  std::string text;
  for (auto [axis, size] : llvm::zip(grid.getAxes(), grid.getSizes()))
    text +=
        (text.empty() ? "" : ", ") + axis.str() + " = " + std::to_string(size);
  return text.empty() ? "without axes" : text;
}
