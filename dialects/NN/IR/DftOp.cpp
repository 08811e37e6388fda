//===- DftOp.cpp - The discrete Fourier transform -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"

using namespace mlir;

namespace partita::nn {

LogicalResult DftOp::verify() {
  ArrayRef<int64_t> x = shapeOf(getX()), y = shapeOf(getY());
  // C1
  if (x.size() < 2 || x.size() != y.size() ||
      x.drop_back(2) != y.drop_back(2) ||
      tensorType(getX()).getElementType() != getType().getElementType())
    return emitOpError() << "gives " << getType() << ", expected "
                         << getX().getType()
                         << " but for the last two dimensions";
  // C2
  ArrayRef<int64_t> signal = (getInverse() ? y : x).take_back(2);
  ArrayRef<int64_t> spectrum = (getInverse() ? x : y).take_back(2);
  int64_t bins =
      signal[1] == 1
          ? std::clamp<int64_t>(spectrum[0], 1,
                                std::max<int64_t>(signal[0], 0) / 2 + 1)
          : signal[0];
  if (signal[0] < 1 || signal[1] < 1 || signal[1] > 2 ||
      !spectrum.equals({bins, 2}))
    return emitOpError() << "has a signal of " << signal[0] << " x "
                         << signal[1] << " numbers and a spectrum of "
                         << spectrum[0] << " x " << spectrum[1]
                         << ", expected n x 2 for both, or n x 1 and "
                            "at most (n / 2 + 1) x 2";
  return success();
}

IterationSpace DftOp::getIterationSpace() {
  IterationSpace space;
  TensorMap map;
  // As for a convolution, the first two dimensions are samples and channels.
  for (auto [i, size] : llvm::enumerate(shapeOf(getY()).drop_back(2)))
    map.push_back(
        direct(space.addDim("r" + std::to_string(i), size, DimKind::parallel,
                            i < 2 ? DimRole::none : DimRole::domain)));
  map.append(2, wholeDim());
  space.operands = {map};
  space.results = {map};
  space.movesSplits = !space.dims.empty();
  return space;
}

/// Multiplies the bins of a real signal of length `n` by `factor`, except those
/// that are their own conjugates.
static Value scalePairedBins(OpBuilder &b, Location loc, Value spectrum,
                             int64_t n, double factor) {
  Type type = tensorType(spectrum).getElementType();
  int64_t bins = shapeOf(spectrum).end()[-2];
  auto number = [&](double value) {
    return scalarConstant(b, loc, type, value);
  };
  Value bin = b.create<ReshapeOp>(
      loc, RankedTensorType::get({bins, 1}, type),
      b.create<IotaOp>(loc, RankedTensorType::get(bins, type), bins));
  // The product is 0 for the first bin, and for bin n / 2 if n is even.
  Value product = b.create<MulOp>(
      loc, bin, b.create<SubOp>(loc, number(double(n) / 2), bin));
  Value isPaired = b.create<CompareOp>(loc, Predicate::gt, product, number(0));
  return b.create<MulOp>(
      loc, spectrum,
      b.create<SelectOp>(loc, isPaired, number(factor), number(1)));
}

/// The adjoint is the opposite transform. That to a real signal counts each bin
/// together with its conjugate, which the one from a real signal does not.
LogicalResult DftOp::buildVjp(OpBuilder &b, ValueRange dy, ArrayRef<bool>,
                              SmallVectorImpl<Value> &grads) {
  ArrayRef<int64_t> x = shapeOf(getX()), y = shapeOf(getY());
  Value grad = dy[0];
  if (x.back() == 1)
    grad = scalePairedBins(b, getLoc(), grad, x.end()[-2], 0.5);
  grad = b.create<DftOp>(getLoc(), getX().getType(), grad, !getInverse());
  if (y.back() == 1)
    grad = scalePairedBins(b, getLoc(), grad, y.end()[-2], 2);
  grads.push_back(grad);
  return success();
}

} // namespace partita::nn
