//===- ReshardCostTest.cpp - The closed form against the path search ------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Redistribution.h"
#include "passes/Plan/Cost/GridCost.h"

#include "gtest/gtest.h"

using namespace partita;
using namespace partita::planner;

namespace {

constexpr int64_t kElementBytes = 4;
const dist::Sizes kSizes = {1024, 1024, 64};

/// Every way in which the axes shard a dimension each, replicate the tensor,
/// or, if `mayBePartial`, hold partial sums.
std::vector<BitLayout> allLayouts(size_t axes, bool mayBePartial) {
  std::vector<BitLayout> layouts = {{{0, 0, 0}}};
  for (size_t axis = 0; axis < axes; ++axis)
    for (const BitLayout &layout : std::vector(layouts)) {
      for (size_t dim = 0; dim < kSizes.size(); ++dim)
        layouts.emplace_back(layout).dims[dim] |= Axes(1U << axis);
      if (mayBePartial)
        layouts.emplace_back(layout).partial |= Axes(1U << axis);
    }
  return layouts;
}

dist::Layout decode(const BitLayout &bits) {
  dist::Layout layout = dist::Layout::replicated(bits.dims.size());
  for (int axis = 0; axis < kMaxAxes; ++axis) {
    for (auto [cut, axes] : llvm::zip(layout.dims, bits.dims))
      if (axes >> axis & 1)
        cut.axes.push_back(axis);
    if (bits.partial >> axis & 1) {
      layout.partial.push_back(axis);
      layout.combine = dist::Combine::sum;
    }
  }
  return layout;
}

/// Returns the bytes of the busiest rank along the partitioner's path.
double bytesOfPath(const dist::Grid &grid, const BitLayout &from,
                   const BitLayout &to) {
  constexpr dist::LinkModel kSecondPerByte = {/*alpha=*/0, /*beta=*/1};
  double bytes = 0;
  for (const dist::Move &move :
       dist::findMoves(grid, kSizes, kElementBytes, decode(from), decode(to),
                       kSecondPerByte))
    bytes += move.kind == dist::MoveKind::slice ? 0 : move.seconds;
  return bytes;
}

TEST(ReshardCost, AgreesWithThePathSearch) {
  Tensor tensor;
  tensor.shape.dims.assign(kSizes.begin(), kSizes.end());
  tensor.shape.elementBytes = kElementBytes;
  StepGraph graph;
  for (const GridShape &grid :
       {GridShape({"a"}, {4}), GridShape({"a", "b"}, {2, 2}),
        GridShape({"a", "b"}, {4, 4}), GridShape({"a", "b"}, {2, 8}),
        GridShape({"a", "b"}, {8, 2})}) {
    GridCost cost(graph,
                  cost::nominalMachine(grid.numRanks(), cost::DeviceType::cuda),
                  grid);
    for (const BitLayout &from : allLayouts(grid.sizes.size(), true))
      for (const BitLayout &to : allLayouts(grid.sizes.size(), false)) {
        double estimate = cost.move(tensor, cost.intern(from), cost.intern(to),
                                    /*signature=*/-1, 0)
                              .bytes;
        SCOPED_TRACE(grid.text() + ": " + testing::PrintToString(from.dims) +
                     " partial " + std::to_string(from.partial) + " to " +
                     testing::PrintToString(to.dims));
        EXPECT_NEAR(estimate, bytesOfPath(grid, from, to), 1);
      }
  }
}

} // namespace
