//===- TimeFirstPattern.cpp - Transposes around recurrent layers ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// ONNX's recurrent layers have the time first, while nn.recurrent and most
// models have the batch first. Exporter and importer both transpose between
// them.
//
//===----------------------------------------------------------------------===//

#include "mlir/Dialect/Utils/IndexingUtils.h"
#include "passes/Simplify/LayerPatterns.h"
#include "passes/Simplify/Rewrites.h"

using namespace mlir;
using namespace partita::nn;

namespace partita::simplify {

void cancelTimeFirst(TransposeOp swap) {
  if (!swap.getPermutation().equals({1, 0, 2}))
    return;
  Value source = withoutReshapes(swap.getX());
  auto order = llvm::to_vector(llvm::seq(tensorType(source).getRank()));
  if (order.size() < 3)
    return;
  SmallVector<int64_t> swapped = order;
  std::swap(swapped[0], swapped[1]);
  while (auto before = source.getDefiningOp<TransposeOp>()) {
    order = applyPermutation(before.getPermutation(), order);
    source = before.getX();
  }
  if (order != swapped ||
      shapeOf(source).take_front(2) != shapeOf(swap).take_front(2))
    return;
  OpBuilder builder(swap);
  swap.replaceAllUsesWith(
      reshaped(builder, swap.getLoc(), source, shapeOf(swap)));
}

} // namespace partita::simplify
