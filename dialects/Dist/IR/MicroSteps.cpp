//===- MicroSteps.cpp - The attribute #dist.micro_steps -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/DistDialect.h"
#include "mlir/IR/BuiltinOps.h"
#include <numeric>

using namespace mlir;
using namespace partita::dist;

LogicalResult
MicroStepsAttr::verify(function_ref<InFlightDiagnostic()> emitError,
                       ArrayAttr axes, DenseI64ArrayAttr sizes,
                       DenseI64ArrayAttr trips, DenseI64ArrayAttr last, bool) {
  if (!llvm::all_of(axes, llvm::IsaPred<StringAttr>) ||
      trips.size() != sizes.size() || last.size() != sizes.size())
    return emitError() << "expected names of axes, and sizes, trips and last "
                          "with one entry per batch shard";
  bool hasSamples = false;
  for (int64_t i = 0; i < sizes.size(); ++i) {
    if (last[i] < 0 || last[i] > sizes[i] || trips[i] < 0 ||
        std::max(sizes[i], trips[i]) > kMostSamples)
      return emitError() << "shard " << i << ": expected numbers from 0 to "
                         << kMostSamples << ", and last at most its size";
    hasSamples |= last[i] > 0;
  }
  if (!hasSamples)
    return emitError() << "the last micro-batch has no samples";
  return success();
}

MicroStepsAttr MicroStepsAttr::of(Operation *op) {
  if (!llvm::isa<ModuleOp>(op))
    op = op->getParentOfType<ModuleOp>();
  return op ? op->getAttrOfType<MicroStepsAttr>(kKey) : MicroStepsAttr();
}

int64_t MicroStepsAttr::getSamples(bool ofStep) const {
  ArrayRef<int64_t> sizes = ofStep ? getLast() : getSizes();
  return std::accumulate(sizes.begin(), sizes.end(), int64_t(0));
}

int64_t MicroStepsAttr::getBatch() const {
  ArrayRef<int64_t> sizes = getSizes(), trips = getTrips();
  return std::inner_product(sizes.begin(), sizes.end(), trips.begin(),
                            getSamples(/*ofStep=*/true));
}

int64_t MicroStepsAttr::getTripsOf(GridAttr grid, int64_t rank) const {
  int64_t shard = grid.getPlaceAlong(grid.findAxes(getAxes()), rank);
  // The checker refuses a program whose samples then do not add up.
  return shard < getTrips().size() ? getTrips()[shard] : 0;
}
