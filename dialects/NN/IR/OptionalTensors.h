//===- OptionalTensors.h - Operands that may be null ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_OPTIONALTENSORS_H
#define PARTITA_DIALECTS_NN_IR_OPTIONALTENSORS_H

#include "dialects/NN/IR/NNOps.h"

namespace partita::nn {

/// Checks that each of `values` that is not null has `shape`.
inline llvm::LogicalResult verifyShapes(mlir::Operation *op,
                                        llvm::ArrayRef<mlir::Value> values,
                                        llvm::ArrayRef<int64_t> shape) {
  for (mlir::Value value : values)
    if (value && shapeOf(value) != shape)
      return op->emitOpError() << "has a tensor of type " << value.getType()
                               << ", expected [" << shape << "]";
  return llvm::success();
}

/// Adds a map for each of `values` that is not null.
inline void addMaps(llvm::SmallVectorImpl<TensorMap> &maps,
                    llvm::ArrayRef<mlir::Value> values, const TensorMap &map) {
  for (mlir::Value value : values)
    if (value)
      maps.push_back(map);
}

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_OPTIONALTENSORS_H
