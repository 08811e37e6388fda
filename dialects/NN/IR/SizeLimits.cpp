//===- SizeLimits.cpp - How large tensors may be --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/SizeLimits.h"
#include "mlir/IR/BuiltinTypes.h"
#include "mlir/IR/Diagnostics.h"

using namespace mlir;

std::string partita::nn::findExcess(ArrayRef<int64_t> shape) {
  constexpr int64_t kLongest = int64_t(1) << 40, kMost = int64_t(1) << 56;
  int64_t count = 1;
  for (auto [axis, size] : llvm::enumerate(shape)) {
    if (size < 0 || size > kLongest)
      return ("dimension " + Twine(axis) + " of size " + Twine(size) +
              ", expected 0 to 2^40")
          .str();
    // A later 0 must not hide an overflow before it.
    if (size > 0 && count > kMost / size)
      return "more than 2^56 elements";
    count *= std::max<int64_t>(size, 1);
  }
  return "";
}

LogicalResult partita::nn::verifyTotalSize(ModuleOp module) {
  constexpr double kMostBytes = 0x1p60;
  double total = 0, most = 0;
  Value largest;
  auto add = [&](Value value) {
    auto type = dyn_cast<RankedTensorType>(value.getType());
    if (!type || !type.hasStaticShape() ||
        !type.getElementType().isIntOrFloat())
      return;
    double bytes = llvm::divideCeil(type.getElementTypeBitWidth(), 8);
    for (int64_t size : type.getShape())
      bytes *= double(size);
    total += bytes;
    if (bytes > most) {
      most = bytes;
      largest = value;
    }
  };
  module.walk([&](Block *block) {
    llvm::for_each(block->getArguments(), add);
    for (Operation &op : *block)
      llvm::for_each(op.getResults(), add);
  });
  if (total <= kMostBytes)
    return success();
  return emitError(largest.getLoc())
         << "the tensors of a step have more than 2^60 bytes together, and "
            "the largest is "
         << largest.getType() << "; try a smaller --batch, or smaller inputs";
}
