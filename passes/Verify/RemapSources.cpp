//===- RemapSources.cpp - The rows that a scheduled remap reads -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/RemapTable.h"
#include "passes/Verify/PartCheck.h"
#include "passes/Verify/ScheduleChecks.h"

using namespace mlir;
using namespace partita;

/// A source is the whole tensor, or exactly the rows that its reach gives for
/// the rows of the result. Malformed launches are left to code generation.
static LogicalResult verifySources(spmd::LaunchOp launch) {
  DictionaryAttr params = launch.getParamsAttr();
  auto axis = params.getAs<IntegerAttr>("axis");
  auto starts = params.getAs<DenseI64ArrayAttr>("starts");
  auto reaches = params.getAs<ArrayAttr>("reach");
  auto transposed = params.getAs<ArrayAttr>("transposed_reach");
  if (!axis || !starts || !reaches || !transposed ||
      size_t(starts.size()) != reaches.size() + 1 ||
      launch.getOutputs().size() != 1)
    return success();
  auto rowsOf = [&](Value buffer, int64_t start) {
    ArrayRef<int64_t> shape = cast<ShapedType>(buffer.getType()).getShape();
    auto dim = size_t(axis.getInt());
    start = std::clamp<int64_t>(start, -1, nn::RemapTable::kLimit);
    return dist::Range{start, start + (dim < shape.size() ? shape[dim] : 0)};
  };
  // The rows of the gradient's bands are those that are ever read.
  int64_t lastRead = 0;
  for (Attribute each : transposed)
    if (auto reach = dyn_cast<nn::ReachAttr>(each))
      for (size_t i = 1; i < reach.getBands().size(); i += 4)
        lastRead = std::max(lastRead, reach.getBands()[i]);
  dist::Range result = rowsOf(launch.getOutputs()[0], starts[0]);
  for (auto [each, source, start] : llvm::zip(
           reaches, launch.getInputs(), starts.asArrayRef().drop_front())) {
    auto reach = dyn_cast<nn::ReachAttr>(each);
    if (!reach)
      continue;
    dist::Range held = rowsOf(source, start);
    dist::Range read =
        nn::bandedMap(0, result.end, reach).rangeOf(result, lastRead);
    if (!read.empty() &&
        (!held.contains(read) || (start != 0 && start != read.begin)))
      return emitScheduleError(launch)
             << "the rows " << verify::rangeText(result)
             << " of a remap read the rows " << verify::rangeText(read)
             << " of a source that holds " << verify::rangeText(held);
  }
  return success();
}

LogicalResult partita::verifyRemapSources(func::FuncOp function) {
  WalkResult walk = function.walk([](spmd::LaunchOp launch) {
    return WalkResult(launch.getKernel() == "nn.remap" && launch.getParams()
                          ? verifySources(launch)
                          : success());
  });
  return failure(walk.wasInterrupted());
}
