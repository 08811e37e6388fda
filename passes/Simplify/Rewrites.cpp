//===- Rewrites.cpp - Rewrites that a plan depends on ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements Rewrites.h.
//
//===----------------------------------------------------------------------===//

#include "passes/Simplify/Rewrites.h"
#include "dialects/NN/IR/NNOps.h"
#include "mlir/Dialect/Utils/IndexingUtils.h"

using namespace mlir;

namespace partita::simplify {

StringRef rewritesOf(ModuleOp module) {
  auto names = module->getAttrOfType<StringAttr>(kRewritesAttr);
  return names ? names.getValue() : "";
}

void finishRewrite(ModuleOp module, StringRef name) {
  nn::noteRewrite(module, name);
  nn::eraseDeadOperations(module);
}

Value withoutReshapes(Value value) {
  while (auto reshape = value.getDefiningOp<nn::ReshapeOp>())
    value = reshape.getX();
  return value;
}

Value reshaped(OpBuilder &builder, Location loc, Value value,
               ArrayRef<int64_t> shape) {
  while (nn::shapeOf(value) != shape) {
    auto reshape = value.getDefiningOp<nn::ReshapeOp>();
    if (!reshape)
      return builder.create<nn::ReshapeOp>(
          loc, nn::tensorType(value).clone(shape), value);
    value = reshape.getX();
  }
  return value;
}

Value transposed(OpBuilder &builder, Location loc, Value value,
                 ArrayRef<int64_t> permutation) {
  SmallVector<int64_t> order(permutation);
  while (auto before = value.getDefiningOp<nn::TransposeOp>()) {
    order = applyPermutation(before.getPermutation(), order);
    value = before.getX();
  }
  ArrayRef<int64_t> shape = nn::shapeOf(value);
  SmallVector<int64_t> moved(order);
  llvm::erase_if(moved, [&](int64_t dim) { return shape[dim] == 1; });
  if (llvm::is_sorted(moved))
    return reshaped(builder, loc, value, applyPermutation(shape, order));
  return builder.create<nn::TransposeOp>(loc, value,
                                         builder.getDenseI64ArrayAttr(order));
}

Value withRank(OpBuilder &builder, Location loc, Value value, size_t rank) {
  SmallVector<int64_t> shape(rank - nn::shapeOf(value).size(), 1);
  llvm::append_range(shape, nn::shapeOf(value));
  return reshaped(builder, loc, value, shape);
}

} // namespace partita::simplify
