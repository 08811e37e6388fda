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

using namespace mlir;

namespace partita::simplify {

constexpr StringLiteral kRewritesAttr = "partita.rewrites";

StringRef rewritesOf(ModuleOp module) {
  auto names = module->getAttrOfType<StringAttr>(kRewritesAttr);
  return names ? names.getValue() : "";
}

void finishRewrite(ModuleOp module, StringRef name) {
  StringRef earlier = rewritesOf(module);
  module->setAttr(
      kRewritesAttr,
      StringAttr::get(module.getContext(),
                      earlier + (earlier.empty() ? "" : ",") + name));
  nn::eraseDeadOperations(module);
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

} // namespace partita::simplify
